package raftlock

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

var rewriteGolden = flag.Bool("rewrite-codec", false, "write the golden snapshot and hashes anew")

// The numbers of the file format, written once more: they must never change.
const (
	fileMagic, fileVersion      = "raftlock", 1
	filePreamble, fileBlockHead = 16, 8
)

// frozen is a table with the header of its snapshot.
type frozen struct {
	header snapshot.Header
	view   *tableView
}

func loadSnapshot(r io.Reader) (*snapshot.Header, *table, error) {
	t := newTable()
	header, err := t.Restore(r)
	return header, t, err
}

// snapshotOf is a table as the state at an entry of a cluster of three.
func snapshotOf(t *table) *frozen {
	return &frozen{view: t.clone(), header: snapshot.Header{
		Format: 1, Cluster: 0xc1, Index: 77, Term: 5, StampTerm: 5,
		Conf: snapshot.Conf{Voters: []uint64{1, 2}, Learners: []uint64{1 << 63}},
		Members: membership.Roster{Index: 70, Members: []membership.Member{
			{Name: "n1", Node: 1, Incarnation: 11, Voter: true},
			{Name: "n2", Node: 2, Incarnation: 12, Voter: true},
			{Name: "n3", Since: 60, Node: 1 << 63, Incarnation: 1 << 63, Address: "10.0.0.3:7400"},
			{Name: "n4", Since: 70, Address: "10.0.0.4:7400"},
		}},
		At: t.now, Token: t.lastToken, Seq: t.lastSeq, Freeings: t.freeCount,
	}}
}

func snapshotBytes(t testing.TB, s *frozen) []byte {
	t.Helper()
	var b bytes.Buffer
	if err := s.view.WriteSnapshot(&b, s.header); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

// sampleTable holds something of everything: held, free and unclaimed locks, waits
// of every kind, remembered requests, metadata.
func sampleTable() *table {
	t := newTable()
	md := command.Metadata{{Key: "app", Value: "web"}, {Key: "empty", Value: ""}}
	acquire := func(lock, client, request string, attempt int32) command.Command {
		return command.Command{Kind: command.Acquire, Lock: lock, Client: client, Request: request, Attempt: attempt, Wait: true,
			TTL: 30_000_000_000, Timeout: 60_000_000_000, Metadata: md}
	}
	low, enqueue := acquire("a", "C", "r3", 1), command.Command{Kind: command.Enqueue, Lock: "a", Client: "D", Version: 9, TTL: 5_000_000_000, Timeout: 7_000_000_000}
	low.Priority = -3
	all := command.Bounds{LockWaiters: 100, Locks: 100, Waiters: 100}
	t.apply(&command.Entry{Stamp: 1_000_000_000, Wall: 1_700_000_000_000_000, First: true, Floor: 1_700_000_000_000_000})
	t.apply(&command.Entry{Stamp: 2_000_000_000, Wall: 1_700_000_001_000_000, Bounds: all, Commands: []command.Command{
		acquire("a", "A", "r1", 1), acquire("a", "B", "r2", 2), low, enqueue, acquire("b", "A", "", 1),
		acquire("freed", "F", "r4", 1), acquire("unclaimed", "A", "x", 1), acquire("unclaimed", "U", "y", 1),
	}})
	t.apply(&command.Entry{Stamp: 3_000_000_000, Wall: 1_700_000_002_000_000, First: true, Floor: 1_700_000_002_000_000})
	t.apply(&command.Entry{Stamp: 4_000_000_000, Wall: 1_700_000_003_000_000, Bounds: all, Commands: []command.Command{
		{Kind: command.Withdraw, Lock: "freed", Client: "F", Request: "r4", Arrival: 4_000_000_000},
		{Kind: command.Withdraw, Lock: "unclaimed", Client: "A", Request: "x", Arrival: 4_000_000_000},
		acquire("a", "B", "r2", 3), // claims its wait again
	}})
	return t
}

// TestSnapshotGoesOn: what a snapshot holds is all that the table depends on, and
// one state has one snapshot.
func TestSnapshotGoesOn(t *testing.T) {
	check := func(log []command.Entry) string {
		cut := rand.New(rand.NewPCG(uint64(len(log)), 3)).IntN(len(log) + 1)
		table := newTable()
		recordLog(table, log[:cut])
		written := snapshotBytes(t, snapshotOf(table))
		rest := recordLog(table, log[cut:])
		header, loaded, err := loadSnapshot(bytes.NewReader(written))
		if err != nil {
			return err.Error()
		}
		again := snapshotOf(loaded)
		again.header = *header
		if !bytes.Equal(written, snapshotBytes(t, again)) {
			return "the loaded table has another snapshot"
		}
		for i, r := range recordLog(loaded, log[cut:]) {
			if d := recordedDiff(rest[i], r); d != "" {
				return fmt.Sprintf("loaded after %d entries, entry %d: %s", cut, cut+i, d)
			}
		}
		return ""
	}
	forLogs(t, logCount(1000, 150), makeLog, check)
	forLogs(t, logCount(6, 2), makeLongQueueLog, check)
	forLogs(t, logCount(1, 0), makeCrowdedLog, check)
}

// TestGoldenSnapshot pins the format: -rewrite-codec writes it anew, which is
// right only before a build with it is released.
func TestGoldenSnapshot(t *testing.T) {
	file := filepath.Join("testdata", "snapshot.hex")
	got := snapshotBytes(t, snapshotOf(sampleTable()))
	if *rewriteGolden {
		if err := os.WriteFile(file, []byte(hex.Dump(got)), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if hex.Dump(got) != string(want) {
		t.Errorf("the snapshot is written as\n%s", hex.Dump(got))
	}
	header, table, err := loadSnapshot(bytes.NewReader(got))
	if err != nil {
		t.Fatal(err)
	}
	if fmt.Sprint(*header) != fmt.Sprint(snapshotOf(sampleTable()).header) || table.Hash() != sampleTable().Hash() {
		t.Errorf("read back as %+v", header)
	}
	meta, err := storage.CheckSnapshot(bytes.NewReader(got))
	if err != nil || meta.GetIndex() != 77 || meta.GetTerm() != 5 || len(meta.GetConfState().GetVoters()) != 2 {
		t.Errorf("CheckSnapshot: %v, %v", meta, err)
	}
}

// TestSnapshotDamage: every bit and every byte of a snapshot counts.
func TestSnapshotDamage(t *testing.T) {
	good := snapshotBytes(t, snapshotOf(sampleTable()))
	check := func(what string, b []byte) {
		if _, err := storage.CheckSnapshot(bytes.NewReader(b)); err == nil || errors.Is(err, ErrUnknownFormat) {
			t.Errorf("%s: CheckSnapshot: %v", what, err)
		}
		if _, _, err := loadSnapshot(bytes.NewReader(b)); err == nil || errors.Is(err, ErrUnknownFormat) {
			t.Errorf("%s: load: %v", what, err)
		}
	}
	for i := range good {
		for bit := range 8 {
			bad := bytes.Clone(good)
			bad[i] ^= 1 << bit
			check(fmt.Sprintf("byte %d, bit %d", i, bit), bad)
		}
		check(fmt.Sprintf("cut at %d", i), good[:i])
	}
	check("a byte more", append(bytes.Clone(good), 0))
	check("twice", append(bytes.Clone(good), good...))
}

// TestSnapshotBlocks: blocks that are missing, doubled or exchanged are found,
// though each is right in itself.
func TestSnapshotBlocks(t *testing.T) {
	table := newTable()
	for i := range 6000 {
		table.apply(&command.Entry{Stamp: command.Time(i + 1), Wall: 1, Bounds: command.Bounds{Locks: 1e6}, Commands: []command.Command{
			{Kind: command.Acquire, Lock: fmt.Sprintf("lock/%06d", i), Client: "client", TTL: 1e12},
		}})
	}
	good := snapshotBytes(t, snapshotOf(table))
	if _, loaded, err := loadSnapshot(bytes.NewReader(good)); err != nil || loaded.Hash() != table.Hash() {
		t.Fatalf("load: %v", err)
	}
	var blocks [][]byte
	for b := good[filePreamble:]; len(b) > 0; {
		n := fileBlockHead + int(binary.LittleEndian.Uint32(b))
		blocks, b = append(blocks, b[:n]), b[n:]
	}
	if len(blocks) < 4 {
		t.Fatalf("%d blocks", len(blocks))
	}
	b := blocks
	for what, order := range map[string][][]byte{
		"missing":   append([][]byte{b[0], b[2]}, b[3:]...),
		"doubled":   append([][]byte{b[0], b[1], b[1]}, b[2:]...),
		"exchanged": append([][]byte{b[0], b[2], b[1]}, b[3:]...),
		"the last":  b[:len(b)-1],
	} {
		bad := bytes.Join(append([][]byte{good[:filePreamble]}, order...), nil)
		if _, err := storage.CheckSnapshot(bytes.NewReader(bad)); !errors.Is(err, codec.ErrMalformed) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

// TestSnapshotOfAnotherTable: checksums say that the bytes are as they were
// written, the hash that they make the table that they were written of.
func TestSnapshotOfAnotherTable(t *testing.T) {
	other := snapshotOf(sampleTable())
	other.view.hash++
	if _, _, err := loadSnapshot(bytes.NewReader(snapshotBytes(t, other))); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("load: %v", err)
	}
}

// TestSnapshotOfANewerVersion is told from damage.
func TestSnapshotOfANewerVersion(t *testing.T) {
	b := snapshotBytes(t, snapshotOf(sampleTable()))
	binary.LittleEndian.PutUint32(b[8:], fileVersion+4) // the next three have shares, askers and doubts
	binary.LittleEndian.PutUint32(b[12:], crc32.Checksum(b[:12], crc32.MakeTable(crc32.Castagnoli)))
	if _, err := storage.CheckSnapshot(bytes.NewReader(b)); !errors.Is(err, ErrUnknownFormat) {
		t.Errorf("CheckSnapshot: %v", err)
	}
}

// seal makes a snapshot of blocks: the checksums are right, the contents are
// what they are.
func seal(blocks ...[]byte) []byte {
	b := append([]byte(fileMagic), fileVersion, 0, 0, 0)
	sum := crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli))
	b = binary.LittleEndian.AppendUint32(b, sum)
	for _, block := range blocks {
		head := binary.LittleEndian.AppendUint32(nil, uint32(len(block)))
		sum = crc32.Update(crc32.Update(sum, crc32.MakeTable(crc32.Castagnoli), head), crc32.MakeTable(crc32.Castagnoli), block)
		b = append(binary.LittleEndian.AppendUint32(append(b, head...), sum), block...)
	}
	return b
}

// FuzzSnapshot: whatever a block holds, reading it ends without a panic, and what
// is accepted is written again as it was. The checksums are made right, or
// nothing behind them would be reached.
func FuzzSnapshot(f *testing.F) {
	good := snapshotBytes(f, snapshotOf(sampleTable()))
	f.Add(good[filePreamble+fileBlockHead:])
	f.Add(snapshotBytes(f, snapshotOf(newTable()))[filePreamble+fileBlockHead:])
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, block []byte) {
		_, _, _ = loadSnapshot(bytes.NewReader(block)) // as it is
		_, _ = storage.CheckSnapshot(bytes.NewReader(block))
		b := seal(block)
		header, table, err := loadSnapshot(bytes.NewReader(b))
		if err != nil {
			return
		}
		if _, err := storage.CheckSnapshot(bytes.NewReader(b)); err != nil {
			t.Fatalf("it can be loaded, but CheckSnapshot: %v", err)
		}
		again := &frozen{header: *header, view: table.clone()}
		if !bytes.Equal(b, snapshotBytes(t, again)) {
			t.Fatal("written again as other bytes")
		}
	})
}

// TestSnapshotMemory: a length that lies costs no memory.
func TestSnapshotMemory(t *testing.T) {
	b := seal()
	b = binary.LittleEndian.AppendUint32(b, 1<<31)
	b = append(b, strings.Repeat("x", 100)...)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if _, err := storage.CheckSnapshot(bytes.NewReader(b)); !errors.Is(err, codec.ErrMalformed) {
		t.Errorf("CheckSnapshot: %v", err)
	}
	runtime.ReadMemStats(&after)
	if grown := after.TotalAlloc - before.TotalAlloc; grown > 4<<20 {
		t.Errorf("%d bytes were allocated", grown)
	}
}

// A leader may send a snapshot to a member of an older build. That is safe as long
// as only entries of the old format are in it: then it holds nothing that is new.
func TestOldEntriesMakeAnOldSnapshot(t *testing.T) {
	check := func(log []command.Entry) string {
		table := newTable()
		for i := range log {
			e := log[i]
			e.Format = command.OldestFormat
			table.apply(&e)
		}
		fault := ""
		table.locks.from("", func(l *lockRecord) bool {
			if l.flags&^(lockUnclaimed|lockRetried) != 0 {
				fault = fmt.Sprintf("%s has flags %b", l.id, l.flags)
			}
			return fault == ""
		})
		table.queue.tree.Ascend(func(w waiter) bool {
			if w.flags&^(waiterEnqueued|waiterRetried|waiterDetached) != 0 {
				fault = fmt.Sprintf("waiter %d has flags %b", w.number, w.flags)
			}
			return fault == ""
		})
		table.finished.tree.Ascend(func(r finishedRequest) bool {
			if r.answer != (rejection{}) {
				fault = fmt.Sprintf("%v remembers what was told", r)
			}
			return fault == ""
		})
		return fault
	}
	forLogs(t, logCount(300, 100), makeLog, check)
}
