package lockrun

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/schedule"
)

// ExpressionFlags say how to read a cron expression.
type ExpressionFlags struct {
	zone    string
	seconds bool
}

// Register adds the flags to cmd.
func (e *ExpressionFlags) Register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&e.zone, "time-zone", "UTC", "time `zone` of EXPRESSION, such as Europe/Berlin")
	cmd.Flags().BoolVar(&e.seconds, "seconds", false, "EXPRESSION has six fields, of which the first is the second")
}

// Options returns the options for an expression, and prints its warnings. Without --time-zone, the
// expression may name a zone.
func (e *ExpressionFlags) Options(cmd *cobra.Command, expression string) (opts []schedule.Option, _ error) {
	for _, warning := range schedule.Warnings(expression) {
		fmt.Fprintln(cmd.ErrOrStderr(), "raftlock: warning:", warning)
	}
	if e.seconds {
		opts = append(opts, schedule.WithSeconds())
	}
	if !cmd.Flags().Changed("time-zone") {
		return opts, nil
	}
	location, err := time.LoadLocation(e.zone)
	if err != nil {
		return nil, exit.Misuse("unknown --time-zone %q: use a name such as Europe/Berlin", e.zone)
	}
	return append(opts, schedule.WithLocation(location)), nil
}
