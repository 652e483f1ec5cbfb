package connect

import (
	"errors"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

func TestErrorAtTheDefaultEndpointNamesJoin(t *testing.T) {
	const join, advice = `"10.0.0.1:7101, 10.0.0.2:7101"`, "pass --endpoints 10.0.0.1:7101,10.0.0.2:7101,"
	down := Explain(client.ErrUnavailable)
	for name, c := range map[string]struct {
		join, variable, args string
		err                  error
		begins               string // "" if the error must stay as it is
	}{
		"unreachable":    {join: join, err: down, begins: "no member can be reached"},
		"init":           {join: join, err: exit.New(exit.NoCluster, errors.New("no answer")), begins: "no answer; this command"},
		"status":         {join: join, err: &exit.Error{Code: exit.NoCluster}, begins: "this command"},
		"no Join":        {err: down},
		"the flag":       {join: join, args: "--endpoints " + defaultEndpoint, err: down},
		"the variable":   {join: join, variable: defaultEndpoint, err: down},
		"success":        {join: join},
		"another error":  {join: join, err: exit.Misuse("bad flag")},
		"a command's 69": {join: join, args: "a -- script", err: exit.Silent(exit.NoCluster)},
	} {
		t.Setenv("RAFTLOCK_JOIN", c.join)
		t.Setenv("RAFTLOCK_ENDPOINTS", c.variable)
		cmd := &cobra.Command{RunE: func(*cobra.Command, []string) error { return c.err }, SilenceErrors: true, SilenceUsage: true}
		new(Flags).Register(cmd)
		cmd.SetArgs(strings.Fields(c.args))
		switch got := NameJoin(cmd, cmd.Execute()); {
		case c.begins == "" && got != c.err:
			t.Errorf("%s: the error has become %v", name, got)
		case c.begins != "" && (!strings.HasPrefix(got.Error(), c.begins) || !strings.Contains(got.Error(), advice) || strings.Contains(got.Error(), "quorum")):
			t.Errorf("%s: %v", name, got)
		}
	}
	if got := NameJoin(&cobra.Command{}, down); got != down {
		t.Errorf("a command without endpoints: %v", got)
	}
}

func TestErrorAtTheDefaultEndpointSaysHowToReachAnInstance(t *testing.T) {
	t.Setenv("RAFTLOCK_ENDPOINTS", "")
	down := Explain(client.ErrUnavailable)
	for name, c := range map[string]struct {
		searches     bool
		args, advice string
	}{
		"ls":                  {searches: true, advice: "; " + noLocalInstance},
		"lock":                {advice: "; " + noLocalSearch},
		"lock with endpoints": {args: "--endpoints " + defaultEndpoint},
	} {
		cmd, flags := &cobra.Command{RunE: func(*cobra.Command, []string) error { return down }, SilenceErrors: true, SilenceUsage: true}, new(Flags)
		if flags.Register(cmd); c.searches {
			flags.RegisterLocal(cmd)
		}
		cmd.SetArgs(strings.Fields(c.args))
		if got := NameLocal(cmd, cmd.Execute()); got.Error() != down.Error()+c.advice {
			t.Errorf("%s: %v", name, got)
		}
	}
	if got := NameLocal(&cobra.Command{}, down); got != down {
		t.Errorf("a command without endpoints: %v", got)
	}
}
