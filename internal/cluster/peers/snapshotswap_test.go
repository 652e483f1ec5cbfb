package peers_test

import (
	"fmt"
	"io"
	"log/slog"
	"sync"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// swappedFile is a disk whose newest snapshot has the bytes of the one before it, from
// swap until the next snapshot.
type swappedFile struct {
	*raftlock.MemoryStorage
	mu            sync.Mutex
	older, newest uint64
	swapped       bool
	readErr       error // if set, the newest snapshot gives this instead of any bytes
}

func (d *swappedFile) swap() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.swapped = true
}

func (d *swappedFile) SaveSnapshot(meta *raftpb.SnapshotMetadata) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.older, d.newest, d.swapped = d.newest, meta.GetIndex(), false
	return d.MemoryStorage.SaveSnapshot(meta)
}

func (d *swappedFile) OpenSnapshot(index uint64) (raftlock.SnapshotFile, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.swapped && d.readErr != nil {
		file, err := d.MemoryStorage.OpenSnapshot(index)
		return unreadable{file, d.readErr}, err
	}
	if d.swapped {
		index = d.older
	}
	return d.MemoryStorage.OpenSnapshot(index)
}

type unreadable struct {
	raftlock.SnapshotFile
	err error
}

func (f unreadable) ReadAt([]byte, int64) (int, error) { return 0, f.err }

// The checksums of such a file are right, and yet no peer takes it.
func TestSnapshotWithTheBytesOfAnotherIsReplaced(t *testing.T) {
	catchUpDespiteDamage(t, nil)
}

// A Storage may say so of a snapshot that has lost a part. It is not the snapshot's end.
func TestSnapshotThatEndsBeforeItsSizeIsReplaced(t *testing.T) {
	catchUpDespiteDamage(t, io.EOF)
	catchUpDespiteDamage(t, fmt.Errorf("read block: %w", io.ErrUnexpectedEOF))
}

func catchUpDespiteDamage(t *testing.T, readErr error) {
	inBubble(t, func(t *testing.T) {
		network := memnet.New()
		names := map[string]string{"n1": "n1", "n2": "n2", "n3": "n3"}
		nodes, disks := map[string]*raftlock.Node{}, map[string]*swappedFile{}
		for name := range names {
			disks[name] = &swappedFile{MemoryStorage: raftlock.NewMemoryStorage(), readErr: readErr}
			n, err := raftlock.Open(raftlock.Config{
				Name: name, InitialCluster: names, Logger: slog.New(slog.DiscardHandler), Storage: disks[name],
				Transport: network.Transport(name), Snapshots: raftlock.Snapshots{MinLogBytes: 4 << 10, KeepLogBytes: 1 << 10},
			})
			if err != nil {
				t.Fatal(err)
			}
			nodes[name] = n
			defer n.Close()
		}
		for _, n := range nodes {
			<-n.Ready()
		}
		leader, _ := nodes["n1"].Leader()
		behind := map[string]string{"n1": "n2", "n2": "n3", "n3": "n1"}[leader]
		network.Isolate(behind)
		for i := range 100 {
			req := &client.AcquireRequest{LockID: fmt.Sprint("lock", i%2), ClientID: "me", TTL: time.Hour}
			if _, err := nodes[leader].Client().Acquire(t.Context(), req); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(3 * time.Second)
		disks[leader].swap()
		network.Rejoin(behind)

		time.Sleep(30 * time.Second)
		index, want, _ := nodes[leader].StateHash(t.Context())
		if at, got, err := nodes[behind].StateHash(t.Context()); err != nil || at != index || got != want {
			t.Errorf("it has the table %x at %d, the leader %x at %d: %v", got, at, want, index, err)
		}
	})
}
