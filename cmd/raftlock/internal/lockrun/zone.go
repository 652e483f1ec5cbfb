package lockrun

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/schedule"
)

// Zone is the flag --time-zone.
type Zone struct{ name string }

// Register adds the flag to cmd.
func (z *Zone) Register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&z.name, "time-zone", "UTC", "time `zone` of EXPRESSION, such as Europe/Berlin")
}

// Options returns the options for an expression, and prints its warnings. Without the flag, the
// expression may name a zone.
func (z *Zone) Options(cmd *cobra.Command, expression string) ([]schedule.Option, error) {
	for _, warning := range schedule.Warnings(expression) {
		fmt.Fprintln(cmd.ErrOrStderr(), "raftlock: warning:", warning)
	}
	if !cmd.Flags().Changed("time-zone") {
		return nil, nil
	}
	location, err := time.LoadLocation(z.name)
	if err != nil {
		return nil, exit.Misuse("unknown --time-zone %q: use a name such as Europe/Berlin", z.name)
	}
	return []schedule.Option{schedule.WithLocation(location)}, nil
}
