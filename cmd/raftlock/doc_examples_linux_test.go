package main

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// userShell runs a block in a process group of its own, as if a user had pasted it. Its output is in "screen".
const userShell = shellHelpers + `
paste() { cat >block; : >screen; set -m; TMPDIR=$PWD/tmp timeout -s KILL 4m bash block >>screen 2>&1 & job=$!; set +m; }
shows() { until [ $(grep -c "$2" screen) -ge $1 ]; do kill -0 $job; sleep 0.1; done; }
interrupt() { kill -INT -- -$job; wait $job || true; job=; cat screen; }
trap '[ -z "${job:-}" ] || { kill -9 -- -$job; cat screen; }' EXIT
mkdir tmp
`

func pasted(block string) string { return "paste <<'BLOCK'\n" + block + "BLOCK\n" }

// runInWorkspace runs a script that is meant for the checkout, without writing there.
func runInWorkspace(t *testing.T, script string) string {
	t.Helper()
	root, err := filepath.Abs("../..")
	noError(t, err)
	// The script has a time limit, so compile first.
	noError(t, exec.CommandContext(t.Context(), "go", "list", "-export", ".", "../../examples/nightly", "../../examples/service").Run())
	script = regexp.MustCompile(` \./(cmd|examples)/`).ReplaceAllString(script, " github.com/raftlock/raftlock/$1/")
	return runScript(t, fmt.Sprintf("export GOWORK=$PWD/go.work GOFLAGS=-ldflags=-w\nroot=%q\ngo work init \"$root\"", root)+userShell+onLoopback(t, script))
}

func TestLongReadmeRunsOneInstanceAndThreeTwice(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	blocks := shellBlocks(t, "../../README.md")
	one := pasted(blocks[1]) + "shows 1 migrates; shows 1 'writes the report'; interrupt; [ -d raftlock-data ]\n"
	three := pasted(blocks[2]) + "shows 3 'n[123] migrates'; shows 2 'writes the report'; interrupt; retry rmdir tmp; mkdir tmp\n"
	t.Log(runInWorkspace(t, one+three+three))
}
