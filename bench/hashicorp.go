package main

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/raftlock/raftlock/bench/internal/host"
)

// startHashicorp starts what one would write oneself: a map behind hashicorp/raft.
func startHashicorp(ctx context.Context, in *instance) error {
	addrs, err := host.FreeAddrs(members)
	if err != nil {
		return err
	}
	var voters raft.Configuration
	for i, addr := range addrs {
		voters.Servers = append(voters.Servers, raft.Server{ID: raft.ServerID(fmt.Sprint("n", i)), Address: raft.ServerAddress(addr)})
	}
	var cluster []*raft.Raft
	for _, server := range voters.Servers {
		m, err := startHashicorpMember(in, server)
		if err != nil {
			return err
		}
		cluster = append(cluster, m)
	}
	if err := cluster[0].BootstrapCluster(voters).Error(); err != nil {
		return err
	}
	leader, err := awaitLeader(ctx, cluster, func(m *raft.Raft) bool { return m.State() == raft.Leader })
	if err != nil {
		return err
	}
	in.acquire = func(ctx context.Context, lock, id string) (releaseFunc, error) {
		if err := apply(ctx, cluster[leader], ttl, lock, id); err != nil {
			return nil, err
		}
		return func(ctx context.Context) error { return apply(ctx, cluster[leader], 0, lock, id) }, nil
	}
	return nil
}

// startHashicorpMember chooses speed over defaults: the largest batches, a cache, and
// raft-wal, which syncs once for each append. raft-boltdb syncs twice.
func startHashicorpMember(in *instance, server raft.Server) (*raft.Raft, error) {
	config := raft.DefaultConfig()
	config.LocalID, config.LogOutput, config.LogLevel = server.ID, io.Discard, "OFF"
	config.BatchApplyCh, config.MaxAppendEntries = true, 1024
	config.LeaderLeaseTimeout = config.HeartbeatTimeout
	dir := filepath.Join(in.dir, string(server.ID))
	if err := os.Mkdir(dir, 0o700); err != nil {
		return nil, err
	}
	store, err := wal.Open(dir)
	if err != nil {
		return nil, err
	}
	in.onClose(store.Close)
	cache, err := raft.NewLogCache(8192, store)
	if err != nil {
		return nil, err
	}
	snapshots, err := raft.NewFileSnapshotStore(dir, 1, io.Discard)
	if err != nil {
		return nil, err
	}
	transport, err := raft.NewTCPTransport(string(server.Address), nil, 3, 10*time.Second, io.Discard)
	if err != nil {
		return nil, err
	}
	in.onClose(transport.Close)
	m, err := raft.NewRaft(config, lockTable{}, cache, store, snapshots, transport)
	if err != nil {
		return nil, err
	}
	in.onClose(func() error { return m.Shutdown().Error() })
	return m, nil
}

// apply commits one command: the TTL, the lock, a zero byte, the id. A TTL of zero releases.
func apply(ctx context.Context, leader *raft.Raft, ttl time.Duration, lock, id string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	command := binary.BigEndian.AppendUint64(make([]byte, 0, 64), uint64(ttl))
	command = append(append(append(command, lock...), 0), id...)
	future := leader.Apply(command, 0)
	if err := future.Error(); err != nil {
		return err
	}
	err, _ := future.Response().(error)
	return err
}

// lockTable has no queue, no renewal and no retry of a call.
type lockTable map[string]grant

type grant struct {
	ID  string
	End time.Time
}

func (t lockTable) Apply(entry *raft.Log) any {
	ttl := time.Duration(binary.BigEndian.Uint64(entry.Data))
	lock, id, _ := strings.Cut(string(entry.Data[8:]), "\x00")
	switch held := t[lock]; {
	case ttl == 0 && held.ID != id:
		return errNotHeld
	case ttl == 0:
		delete(t, lock)
	case held.End.After(entry.AppendedAt):
		return errHeld
	default:
		t[lock] = grant{id, entry.AppendedAt.Add(ttl)}
	}
	return nil
}

func (t lockTable) Snapshot() (raft.FSMSnapshot, error) {
	data, err := json.Marshal(t)
	return tableSnapshot(data), err
}

func (t lockTable) Restore(from io.ReadCloser) error {
	clear(t)
	return json.NewDecoder(from).Decode(&t)
}

type tableSnapshot []byte

func (s tableSnapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(s); err != nil {
		return err // raft cancels the sink
	}
	return sink.Close()
}

func (tableSnapshot) Release() {}
