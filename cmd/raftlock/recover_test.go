package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
)

func TestRecoverAndRestoreSayHowLongThePauseIs(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for _, c := range []struct{ args, want string }{
		{"restore --empty --name n1 --initial-cluster n1=h:1,n2=h:2,n3=h:3 --pause 30s", "grants no locks until it has run for 30s"},
		{"recover --dry-run", "grants no locks until it has run for 744h0m0s"},
		{"recover --pause 2m", "grants no locks until it has run for 2m0s"},
	} {
		var out bytes.Buffer
		code := run(t.Context(), append(strings.Fields(c.args), "--data-dir", dir), &out, &out)
		if code != exit.Done || !strings.Contains(out.String(), c.want) {
			t.Errorf("raftlock %s exits with %d, and does not say %q:\n%s", c.args, code, c.want, &out)
		}
	}
}
