package flags

import (
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

// FromEnvironment has flags of a command take their values from the environment
// when the command line does not give them: --client-id from
// RAFTLOCK_CLIENT_ID. An empty variable counts as none.
func FromEnvironment(cmd *cobra.Command, flags ...string) {
	for _, name := range flags {
		flag := cmd.Flags().Lookup(name)
		flag.Usage += " [$" + variable(name) + "]"
	}
	before := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		for _, name := range flags {
			value := os.Getenv(variable(name))
			if value == "" || onCommandLine(cmd, name) {
				continue
			}
			if err := cmd.Flags().Set(name, value); err != nil {
				return exit.Misuse("environment variable %s: %w", variable(name), err)
			}
		}
		if before != nil {
			return before(cmd, args)
		}
		return nil
	}
}

// onCommandLine reports whether the command line decides a flag. --try decides --wait, too.
func onCommandLine(cmd *cobra.Command, flag string) bool {
	try, _ := cmd.Flags().GetBool("try") // false if the command has no such flag
	return cmd.Flags().Changed(flag) || flag == "wait" && try
}

func variable(flag string) string {
	return "RAFTLOCK_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}
