package flags

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// Exactly has a command take these arguments, no fewer and no more.
func Exactly(names ...string) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		line := strings.Join(append([]string{cmd.CommandPath()}, names...), " ")
		switch {
		case len(args) < len(names):
			return fmt.Errorf("%s is missing: %s", names[len(args)], line)
		case len(args) > len(names):
			return fmt.Errorf("unexpected argument %q; usage: %s", args[len(names)], line)
		}
		return nil
	}
}
