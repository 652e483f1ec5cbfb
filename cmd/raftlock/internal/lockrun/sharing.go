package lockrun

import (
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

// sharing are the flags with which a lock is held together with others.
type sharing struct {
	shared  bool
	permits string

	weight, limit int32 // set by check; 0 for a lock that is held alone
}

func (s *sharing) register(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&s.shared, "shared", false, "hold the lock together with other readers")
	cmd.Flags().StringVar(&s.permits, "permits", "", "take `N/M` permits of a semaphore: 1/5 lets five run at a time")
}

func (s *sharing) check(cmd *cobra.Command) error {
	hasPermits := cmd.Flags().Changed("permits")
	switch {
	case s.shared && hasPermits:
		return exit.Misuse("--shared and --permits cannot be used together")
	case (s.shared || hasPermits) && cmd.Flags().Changed("and"):
		return exit.Misuse("--and takes exclusive locks, so it cannot be used with --shared or --permits")
	case s.shared:
		s.weight, s.limit = 1, client.Unlimited
	case hasPermits:
		n, m, _ := strings.Cut(s.permits, "/")
		weight, badWeight := strconv.ParseInt(n, 10, 32)
		limit, badLimit := strconv.ParseInt(m, 10, 32)
		if badWeight != nil || badLimit != nil || weight < 1 || weight > limit {
			return exit.Misuse("--permits %q must be N/M, with N from 1 to M: 1/5 takes one of five permits", s.permits)
		}
		s.weight, s.limit = int32(weight), int32(limit)
	}
	return nil
}

func (s *sharing) options() []client.HoldOption {
	if s.limit == 0 {
		return nil
	}
	return []client.HoldOption{client.Permits(s.weight, s.limit)}
}
