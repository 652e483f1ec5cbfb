package flags

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

func TestFlagsAndVariablesUseTheParsers(t *testing.T) {
	root, sub := &cobra.Command{}, &cobra.Command{Use: "sub", Run: func(*cobra.Command, []string) {}}
	root.AddCommand(sub)
	f := sub.Flags()
	every, insecure, try, tls := f.Duration("every", 0, ""), f.Bool("insecure", false, ""), f.Bool("try", false, ""), f.Bool("tls", true, "")
	FromEnvironment(sub, "insecure")
	sub.InitDefaultHelpFlag()
	help := strings.ReplaceAll(f.FlagUsages(), "[=true|false]", "") // the parser takes more words than these
	UseParsers(root)
	if got := f.FlagUsages(); !slices.Equal(strings.Fields(got), strings.Fields(help)) {
		t.Errorf("the help has changed to\n%s", got)
	}
	t.Setenv("RAFTLOCK_INSECURE", "yes")
	root.SetArgs([]string{"sub", "--try", "--every", "6d", "--tls=Off"})
	if err := root.Execute(); err != nil || *every != 144*time.Hour || !*insecure || !*try || *tls {
		t.Errorf("every=%v insecure=%v try=%v tls=%v: %v", *every, *insecure, *try, *tls, err)
	}
	if f.Set("insecure", "maybe") == nil {
		t.Error("--insecure=maybe is accepted")
	}
}
