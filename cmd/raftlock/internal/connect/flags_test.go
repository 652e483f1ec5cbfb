package connect

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// A client that knows only the first member loses its lock when that member is down.
func TestNoEndpointIsDropped(t *testing.T) {
	want := []string{"localhost:1", "localhost:2", "[::1]:3"}
	for _, lists := range [][]string{
		{"localhost:1, localhost:2,[::1]:3,"},
		{"localhost:1,localhost:2", "[::1]:3"},
		{`"localhost:1",localhost:2`, `"[::1]:3"`},
		{"localhost:1,\n  localhost:2,\n  [::1]:3\n"},
		{"localhost:1\r\nlocalhost:2\n[::1]:3"},
	} {
		c, cmd := &Flags{}, &cobra.Command{}
		c.Register(cmd)
		for _, list := range lists {
			if err := cmd.Flags().Set("endpoints", list); err != nil {
				t.Fatal(err)
			}
		}
		if cfg, err := c.Config(); err != nil || !slices.Equal(cfg.Endpoints, want) {
			t.Errorf("--endpoints %q gives %q, with the error %v; want %q", lists, cfg.Endpoints, err, want)
		}
	}
}

func TestEndpointIsNotMistakenForAnotherMachine(t *testing.T) {
	if _, err := (&Flags{endpoints: []string{"LOCALHOST:1"}}).Config(); err != nil {
		t.Error(err)
	}
	for _, endpoint := range []string{"n1=127.0.0.1:1", "http://127.0.0.1:1"} {
		if _, err := (&Flags{endpoints: []string{endpoint}}).Config(); err == nil || !strings.Contains(err.Error(), "host:port") {
			t.Errorf("--endpoints %s: %v", endpoint, err)
		}
	}
}

func TestSecretVariableYieldsToEveryOtherSetting(t *testing.T) {
	t.Setenv(SecretVariable, "damaged")
	for i, c := range []Flags{{}, {secretFile: "f"}, {secure: true}, {insecure: true}, {ca: "f"}, {cert: "f"}, {key: "f"}, {server: "s"}} {
		c.endpoints = []string{"localhost:1"}
		if _, err := c.Config(); (err != nil && strings.Contains(err.Error(), SecretVariable)) != (i == 0) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
