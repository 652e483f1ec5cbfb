package recovery_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.uber.org/zap"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/adapter/recovery"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
)

// interruptRecover leaves a young member's log as a power cut in Recover can: it has the
// record of the new snapshot, but not the state that commits it.
func (s *site) interruptRecover(name string, o recovery.Options) {
	s.t.Helper()
	whole := s.t.TempDir()
	s.must(walstore.Copy(s.dir(name), whole))
	_, err := recovery.Recover(s.t.Context(), whole, o)
	s.must(err)
	disk, err := walstore.Open(walstore.Config{Dir: whole})
	s.must(err)
	found, err := disk.Load()
	s.must(errors.Join(err, disk.Close()))
	s.must(os.CopyFS(filepath.Join(s.dir(name), "snapshots"), os.DirFS(filepath.Join(whole, "snapshots"))))

	log, err := wal.Open(zap.NewNop(), filepath.Join(s.dir(name), "wal"), &walpb.Snapshot{Index: new(uint64(1)), Term: new(uint64(1))})
	s.must(err)
	_, _, _, err = log.ReadAll()
	s.must(err)
	record := &walpb.Snapshot{Index: found.Snapshot.Index, Term: found.Snapshot.Term, ConfState: found.Snapshot.ConfState}
	s.must(errors.Join(log.SaveSnapshot(record), log.Close()))
}

// The power fails during a recovery whose index is not from the clock. The member starts
// with its machine, and gets into a later term. Then the operator repeats the command.
func TestInterruptedRecoveryIsRepeatedInALaterTerm(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1")
	known := s.take(client.AcquireRequest{LockID: "known"})
	s.stop("n1")
	o := recovery.Options{Now: time.Now(), TokenAbove: known.Version + 48*time.Hour.Microseconds()}
	s.interruptRecover("n1", o)
	s.start("n1")
	s.stop("n1")

	o.Now = time.Now()
	_, err := recovery.Recover(t.Context(), s.dir("n1"), o)
	s.must(err)
	s.start("n1")
	s.renew(known)
}
