package raftlock

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"math"
	"os"
	"reflect"
	"slices"
	"testing"
	"unsafe"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

// readersOf makes n readers that wait for a lock.
func readersOf(lock string, n int, ttl command.Span) (commands []command.Command) {
	for i := range n {
		c := takeFor(lock, "R", ttl, 600*twinSecond)
		c.Request, c.Share = fmt.Sprint(ttl, "/", i), command.Share{Weight: 1, Limit: math.MaxInt32}
		commands = append(commands, c)
	}
	return commands
}

// roomyEntry has bounds that are never reached.
func roomyEntry(stamp command.Span, commands ...command.Command) command.Entry {
	bounds := command.Bounds{LockWaiters: 1 << 20, Locks: 1 << 20, Waiters: 1 << 20, Bytes: 1 << 40}
	return command.Entry{Format: command.Shares, Stamp: command.Time(stamp), Wall: 1 + int64(stamp), Bounds: bounds, Commands: commands}
}

// TestSharesAtTheEdges compares table and twin where a sweep stops at its cap.
func TestSharesAtTheEdges(t *testing.T) {
	testsize.FullOnly(t)
	at, second := roomyEntry, twinSecond
	for name, log := range map[string][]command.Entry{
		"a read passes over overdue shares": {
			at(0, readersOf("z", 2, second)...), at(0, readersOf("z", 2, 9*second)...), at(0, readersOf("z", 1, second-1)...),
			at(0, takeMany(1001)...), at(2 * second), at(2 * second),
		},
		"a read finds all shares overdue": {
			at(0, readersOf("z", 1, 2*second)...), at(0, readersOf("z", 2, 3*second)...), at(0, readersOf("z", 1, second+1)...),
			at(0, takeMany(1001)...), at(4 * second), at(4 * second),
		},
		"each reader that is let in counts in the sweep": {
			at(0, takeFor("a", "W", second, 0)), at(0, readersOf("a", 5, 9*second)...),
			at(0, takeMany(996)...), at(second), at(second),
		},
	} {
		seen := map[string]int{}
		if d := disagreement(log, seen); d != "" || seen["sweep: stops at its cap"] == 0 {
			t.Errorf("%s: %d stops: %s", name, seen["sweep: stops at its cap"], d)
		}
	}
}

func TestHoldersOfALockAreBounded(t *testing.T) {
	tab := newTable()
	e := roomyEntry(0, readersOf("a", twinMaxHolders+2, twinSecond)...)
	tab.apply(&e)
	if l, _ := tab.Info("a"); l.Holders != twinMaxHolders || l.Waiters != 2 {
		t.Fatalf("%d hold, %d wait", l.Holders, l.Waiters)
	}
	e = roomyEntry(0, command.Command{Kind: command.Release, Lock: "a", Client: "R", Version: 5000})
	out := tab.apply(&e)
	if l, _ := tab.Info("a"); !out.Results[0].Promoted || l.Holders != twinMaxHolders || l.Waiters != 1 {
		t.Errorf("after a release %d hold, %d wait", l.Holders, l.Waiters)
	}
	requireSound(t, tab, "at the bound")
}

// A read visits the holders only while a sweep has left ends for later.
func TestInfoCost(t *testing.T) {
	tab := newTable()
	for i, step := range []struct {
		entry command.Entry
		cost  int
	}{
		{roomyEntry(0, append(readersOf("z", 5, 9*twinSecond), takeMany(maxExpiriesPerEntry+1)...)...), 0},
		{roomyEntry(2 * twinSecond), 4},
		{roomyEntry(2 * twinSecond), 0},
	} {
		tab.apply(&step.entry)
		if got := tab.InfoCost("z"); got != step.cost {
			t.Errorf("after entry %d a read costs %d, want %d", i, got, step.cost)
		}
	}
}

// Shares come and go so often that the heap of ends is compacted. The one that stays still ends.
func TestShareOutlivesCompaction(t *testing.T) {
	tab := newTable()
	e := roomyEntry(0, append(readersOf("a", 1, 9*twinSecond), readersOf("a", 1, twinSecond)...)...)
	for i, c := range readersOf("a", 1500, 5*twinSecond) {
		e.Commands = append(e.Commands, c, command.Command{Kind: command.Release, Lock: "a", Client: "R", Version: int64(3 + i)})
	}
	tab.apply(&e)
	if end, _ := tab.NextEnd(command.Never); end != command.Time(twinSecond) || tab.timers.len() > 1100 {
		t.Errorf("the next of %d ends is %d", tab.timers.len(), end)
	}
}

// What is refused without an entry would be refused in the same way by an entry.
func TestShortCutRefusesAsTheTableDoes(t *testing.T) {
	shares := 0
	forLogs(t, logCount(150, 50), makeLog, func(log []command.Entry) string {
		tab := newTable()
		for i := range log {
			for _, c := range log[i].Commands {
				e := log[i]
				e.First, e.Stamp = false, max(e.Stamp, tab.Now())
				c.Wait, c.Arrival = false, e.Stamp
				lock, refused := tab.Refuses(&c, e.Stamp)
				if !refused {
					continue
				}
				if c.Share.IsSet() {
					shares++
				}
				e.Commands = []command.Command{c}
				if got := restore(tab.clone()).apply(&e).Results[0]; !reflect.DeepEqual(got, command.Result{Code: pb.ErrorCode_LOCK_HELD, Lock: lock}) {
					return fmt.Sprintf("before entry %d, %+v is refused, and the table says %+v", i, c, got)
				}
			}
			tab.apply(&log[i])
		}
		return ""
	})
	if shares == 0 {
		t.Error("no share was refused")
	}
}

func TestLockFillsItsCell(t *testing.T) {
	if size := unsafe.Sizeof(lockCell{}); size > 96 {
		t.Errorf("a lock takes %d bytes", size)
	}
}

// sharedTable has a lock with three holders and a waiter.
func sharedTable() *frozen {
	tab := newTable()
	commands := readersOf("a", 4, twinSecond)
	commands[1].Metadata = command.Metadata{{Key: "k", Value: "v"}}
	commands[2].Share, commands[3].Share = command.Share{Weight: 2, Limit: 4}, command.Share{Weight: 1, Limit: 7}
	e := roomyEntry(twinSecond, commands...)
	tab.apply(&e)
	state := snapshotOf(tab)
	state.header.Format = command.Shares
	return state
}

// TestGoldenSnapshotWithShares pins version 2 of the file.
func TestGoldenSnapshotWithShares(t *testing.T) { pinSnapshot(t, 2, sharedTable()) }

// TestGoldenSnapshotWithAskers pins version 3. A first grant, a further one and a waiter have an asker.
func TestGoldenSnapshotWithAskers(t *testing.T) {
	commands := readersOf("a", 3, twinSecond)
	commands[2].Share = command.Share{}
	for i := range commands {
		commands[i].Asker = 1<<63 + uint64(i)
	}
	tab, e := newTable(), roomyEntry(twinSecond, commands...)
	e.Format = command.Askers
	tab.apply(&e)
	state := snapshotOf(tab)
	state.header.Format = command.Askers
	pinSnapshot(t, 3, state)
}

// recoveredTable has an exclusive lease, two shares and a record, as a recovery leaves them.
func recoveredTable(leases fsm.Fate) (*table, []command.Command) {
	asks := append(readersOf("shared", 2, twinSecond), readersOf("alone", 1, twinSecond)[0], readersOf("record", 1, twinSecond)[0])
	asks[2].Share, asks[3].Share = command.Share{}, command.Share{}
	old, e := newTable(), roomyEntry(twinSecond, asks...)
	old.apply(&e)
	return old.Recovered(100, leases, func(lock, _ string, _ command.Metadata) bool { return lock == "record" }).(*table), asks
}

// TestGoldenSnapshotWithDoubts pins version 4.
func TestGoldenSnapshotWithDoubts(t *testing.T) {
	tab, _ := recoveredTable(fsm.InDoubt)
	state := snapshotOf(tab)
	state.header.Format = command.Doubts
	pinSnapshot(t, 4, state)
}

func TestRecoveredLeaseIsRenewedOnlyIfIntactAndAlwaysFoundByItsRetry(t *testing.T) {
	for _, fate := range []fsm.Fate{fsm.InDoubt, fsm.Intact} {
		tab, asks := recoveredTable(fate)
		run := func(c command.Command) command.Result {
			e := roomyEntry(twinSecond, c)
			return tab.apply(&e).Results[0]
		}
		for i, ask := range slices.Backward(asks) {
			token, stands := int64(i+1), fate == fsm.Intact || ask.Lock == "record"
			renew := command.Command{Kind: command.Renew, Lock: ask.Lock, Client: ask.Client, Version: token, TTL: ask.TTL}
			if got := run(renew); (got.Code == pb.ErrorCode_OK) != stands {
				t.Errorf("fate %d: the renewal of %s gets %v", fate, ask.Lock, got.Code)
			}
			ask.Attempt = 2
			got := run(ask)
			if got.Code != pb.ErrorCode_OK || (got.Lock.Version == token) != stands || run(ask).Lock.Version != got.Lock.Version {
				t.Errorf("fate %d: the retry for token %d gets %+v", fate, token, got)
			}
			if renew.Version = got.Lock.Version; run(renew).Code != pb.ErrorCode_OK {
				t.Errorf("fate %d: the retry's grant of %s cannot be renewed", fate, ask.Lock)
			}
			requireSound(t, tab, ask.Lock)
		}
	}
}

func pinSnapshot(t *testing.T, version byte, state *frozen) {
	t.Helper()
	file := fmt.Sprintf("testdata/snapshot%d.hex", version)
	got := snapshotBytes(t, state)
	if *rewriteGolden {
		if err := os.WriteFile(file, []byte(hex.Dump(got)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if want, err := os.ReadFile(file); err != nil || hex.Dump(got) != string(want) || got[len(fileMagic)] != version {
		t.Errorf("%v: the snapshot is\n%s", err, hex.Dump(got))
	}
	_, loaded, err := loadSnapshot(bytes.NewReader(got))
	if err != nil {
		t.Fatal(err)
	}
	requireSound(t, loaded, "loaded")
}

// A snapshot may come from a peer. Grants that the rules do not allow are refused, also if
// checksums and hash are right.
func TestImpossibleSharesAreNotLoaded(t *testing.T) {
	share := func(weight, limit int32) *acquireOptions {
		return newAcquireOptions(nil, command.Share{Weight: weight, Limit: limit}, 0)
	}
	for name, change := range map[string]func(first, second *lockRecord){
		"":                    func(_, _ *lockRecord) {},
		"too much weight":     func(_, g *lockRecord) { g.options = share(2, 3) },
		"no weight":           func(_, g *lockRecord) { g.options = share(0, 3) },
		"the first is alone":  func(l, _ *lockRecord) { l.options = nil },
		"the first is free":   func(l, _ *lockRecord) { l.owner, l.request, l.options = "", "", nil },
		"the second is alone": func(_, g *lockRecord) { g.options = nil },
		"the same token":      func(l, g *lockRecord) { g.version = l.version },
		"the same caller":     func(l, g *lockRecord) { g.owner = l.owner },
		"no request":          func(_, g *lockRecord) { g.request = "" },
	} {
		first := lockRecord{"a", lockState{owner: "A", request: "r", version: 1, end: 9, options: share(1, 2)}}
		second := lockRecord{"a", lockState{owner: "B", request: "r", version: 2, end: 9, options: share(1, 2)}}
		change(&first, &second)
		var file bytes.Buffer
		state := sharedTable()
		state.header.At, state.header.Token, state.header.Seq = 0, 0, 0
		w := snapshot.NewWriter(&file, &state.header)
		w.Add(snapshot.RecordLock, first.appendTo)
		w.Add(snapshot.RecordLock, second.appendTo)
		if err := w.Close(newTable().Hash() + first.hash() + second.hash()); err != nil {
			t.Fatal(err)
		}
		if _, _, err := loadSnapshot(&file); name == "" && err != nil || name != "" && !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%q: %v", name, err)
		}
	}
}

// Each share counts for its identity, whether it is the first grant or a further one.
func TestSharesCountInAQuota(t *testing.T) {
	readers := readersOf("a", 5, twinSecond)
	for i := range readers {
		readers[i].Client, readers[i].Quota = "ada::1", command.Quota{Locks: 3}
	}
	release := command.Command{Kind: command.Release, Lock: "a", Client: "ada::1", Version: 1}
	e := roomyEntry(0, readers[0], readers[1], readers[2], readers[3], release, readers[3], readers[4])
	var limits []int64
	for _, r := range newTable().apply(&e).Results {
		limits = append(limits, r.Limit)
	}
	if want := []int64{0, 0, 0, 3, 0, 0, 3}; !reflect.DeepEqual(limits, want) {
		t.Errorf("the limits that were reached are %v, want %v", limits, want)
	}
}

// Limits.Bytes and the quotas count only the shares that are held.
func TestSharesThatHaveEndedKeepNoMemory(t *testing.T) {
	const left = 2
	tab := newTable()
	tab.apply(new(roomyEntry(0, readersOf("a", maxHolders, twinSecond)...)))
	for i := range int64(maxHolders - left) {
		tab.apply(new(roomyEntry(0, command.Command{Kind: command.Release, Lock: "a", Client: "R", Version: tab.LastToken() - i})))
	}
	requireSound(t, tab, "after the releases")
	if room := cap(tab.shares.tallies["a"].limits); room > 10*left {
		t.Errorf("a lock with %d shares keeps room for %d", left, room)
	}
}
