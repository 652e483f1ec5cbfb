package peers

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/storage"
)

// testMember is a cluster of one, n1. Its address is "here".
type testMember struct {
	life      *lifetime.Lifetime
	bootstrap *startup.Bootstrap
	loop      *loop.Loop
	peers     *Peers
	local     *nodebackend.Member
	log       lastWords
	close     func()
}

// startMember starts a member, and ends it with the test. Without dial it reaches nobody.
func startMember(tb testing.TB, disk storage.Storage, dial func(context.Context, string) (Stream, error)) *testMember {
	tb.Helper()
	const tick, timeout = 50 * time.Millisecond, 30 * time.Second
	boot := &startup.Config{
		Name: "n1", ClusterName: "c", InitialCluster: map[string]string{"n1": "here"}, Storage: disk,
		NewTable: NewTable,
	}
	start, found, err := startup.Open(boot)
	if err == nil {
		err = start.Run(tb.Context(), tick, nil, nil)
	}
	if err != nil {
		tb.Fatal(err)
	}
	id := start.Identity()
	log, err := found.Log(id)
	if err != nil {
		tb.Fatal(err)
	}
	bounds := &replica.Limits{MaxTTL: time.Hour, DefaultTTL: time.Minute, MaxWait: time.Hour, Locks: 1 << 20, Bytes: 1 << 30, Pending: 1 << 16}
	m := &testMember{bootstrap: start}
	m.life = lifetime.New(boot.Clock, slog.New(slog.NewTextHandler(&m.log, nil)))
	m.loop = loop.New(loop.Config{Life: m.life, Storage: disk, Tick: tick, RequestTimeout: timeout})
	m.peers = New(Config{Life: m.life, Loop: m.loop, Bootstrap: start, Boot: boot, Dial: dial, ElectionTimeout: 10 * tick})
	m.local = nodebackend.New(nodebackend.Config{Life: m.life, Loop: m.loop, Limits: bounds, Tick: tick, RequestTimeout: timeout, Leader: m.peers.Leader})
	m.life.Go("loop", func() {
		err := m.loop.Run(replica.Config{
			Self: id.NodeID(), Cluster: id.ClusterID, Log: log, Table: NewTable(), Roster: found.Members,
			Tick: tick, ElectionTicks: 10, RequestTimeout: timeout, Limits: bounds,
			Compaction: replica.Compaction{MinLog: replica.FixedLog(1 << 10), KeepLog: replica.FixedLog(1 << 10)}, Logger: m.life.Logger,
		}, m.peers)
		m.life.End(err)
		m.loop.Close(err)
	})
	m.close = func() {
		m.life.End(lifetime.ErrClosed)
		m.life.Wait()
	}
	tb.Cleanup(m.close)
	<-m.loop.Ready()
	return m
}

func (m *testMember) client() client.Client { return m.local.NewClient() }

// addN2 makes a place for n2.
func (m *testMember) addN2(tb testing.TB) {
	tb.Helper()
	add := membership.Change{Kind: membership.Add, Name: "n2", Address: "somewhere"}
	if f, _ := m.loop.ChangeMembers(tb.Context(), &membership.Request{Change: add}); f != nil {
		tb.Fatal(f.Message)
	}
}

// lastWords is a log of which only the last lines are kept.
type lastWords struct {
	mu    sync.Mutex
	lines []string
}

func (l *lastWords) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines[max(0, len(l.lines)-50):], string(b))
	return len(b), nil
}

// count is how many lines have a text in them.
func (l *lastWords) count(text string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range l.lines {
		n += strings.Count(line, text)
	}
	return n
}

// panics are the lines that tell of a panic, which a member survives.
func (l *lastWords) panics() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Join(slices.DeleteFunc(slices.Clone(l.lines), func(line string) bool { return !strings.Contains(line, "msg=panic ") }), "")
}
