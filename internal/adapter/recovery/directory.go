package recovery

import (
	"context"
	"errors"
	"fmt"

	"github.com/raftlock/raftlock/internal/adapter/logstate"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/model/codec"
)

// Options are the operator's decisions.
type Options = logstate.Options

// Report says what was known of the old cluster, and how the new one begins.
type Report = logstate.Report

// DefaultPause applies without Options.Pause.
const DefaultPause = logstate.DefaultPause

func noMember(dir string) error {
	return fmt.Errorf("%s is not the data directory of a member that has served: check the path, or use another member's directory", dir)
}

// Recover turns the data directory of a stopped member into the first of a new cluster. If
// the process dies within it, the directory is as before or as after the call.
func Recover(ctx context.Context, dir string, o Options) (_ Report, err error) {
	if !walstore.HasCluster(dir) {
		return Report{}, noMember(dir)
	}
	disk, err := walstore.Open(walstore.Config{Dir: dir})
	if err != nil {
		return Report{}, err
	}
	defer func() { err = errors.Join(err, disk.Close()) }()
	old, id, err := logstate.Read(disk)
	if err != nil {
		return Report{}, codec.Advise(err)
	}
	next, report, err := old.Successor(id.Name, id.Members[id.Name], o)
	if err != nil || o.DryRun {
		return report, err
	}
	return report, next.Install(ctx, disk)
}
