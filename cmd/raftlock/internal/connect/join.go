package connect

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/base/parse"
)

// NameJoin adds the value of RAFTLOCK_JOIN to the error of a command that has found no cluster at the
// default endpoint. Commands do not dial that value by themselves, because the default may work, too.
func NameJoin(cmd *cobra.Command, err error) error {
	failed, ok := errors.AsType[*exit.Error](err)
	flag, join := cmd.Flags().Lookup("endpoints"), parse.List(parse.Unquote(os.Getenv("RAFTLOCK_JOIN")))
	if !ok || failed.Code != exit.NoCluster || flag == nil || flag.Changed || len(join) == 0 {
		return err
	}
	advice := fmt.Sprintf("this command tried the default %s, because it does not read RAFTLOCK_JOIN: pass --endpoints %s, or set RAFTLOCK_ENDPOINTS",
		defaultEndpoint, view.Harmless(strings.Join(join, ",")))
	if u, ok := errors.AsType[unreached](err); ok {
		advice = strings.Replace(err.Error(), u.Error(), u.what, 1) + "; " + advice
	} else if failed.Unwrap() != nil {
		advice = err.Error() + "; " + advice
	} else if cmd.ArgsLenAtDash() >= 0 { // the exit code of a command under a lock
		return err
	}
	return exit.New(exit.NoCluster, errors.New(advice))
}
