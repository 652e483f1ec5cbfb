// Package twin builds a benchmark against an earlier commit of raftlock, so that one run can compare both.
package twin

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
)

// Build compiles the package pkg of this module, with today's dependencies, against raftlock as of
// a commit. It writes program, and files beside it. The working directory must be the module's.
func Build(ctx context.Context, commit, pkg, tags, program string) error {
	archive, source, mod := program+".tar", program+".src", program+".mod"
	for _, args := range [][]string{
		{"git", "-C", "..", "archive", "--prefix", filepath.Base(source) + "/", "-o", archive, commit},
		{"tar", "-xf", archive, "-C", filepath.Dir(source)},
		{"cp", "go.mod", mod},
		{"cp", "go.sum", program + ".sum"},
		{"go", "mod", "edit", "-replace", "github.com/raftlock/raftlock=" + source, mod},
		{"go", "build", "-tags=" + tags, "-mod=mod", "-modfile", mod, "-ldflags=-w", "-o", program, pkg},
	} {
		if out, err := exec.CommandContext(ctx, args[0], args[1:]...).CombinedOutput(); err != nil {
			return fmt.Errorf("run %v: %w\n%s", args, err, out)
		}
	}
	return nil
}
