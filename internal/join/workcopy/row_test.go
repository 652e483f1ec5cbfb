package workcopy

import (
	"bytes"
	"crypto/sha256"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

func signer(key string) func([]byte) [][]byte {
	return func(text []byte) [][]byte {
		sum := sha256.Sum256(append([]byte(key), text...))
		return [][]byte{sum[:]}
	}
}

func sampleRow() *Row {
	return &Row{Record: 1<<63 + 11, At: 1000, Work: Copy{Term: 21, Index: 22, LeftOut: 23, Records: []Record{
		{Lock: "report <ü>:done", Owner: "web-1", Token: 25, Left: time.Hour, Metadata: map[string]string{"a": "b"}},
		{Lock: "short:done", Owner: "web-1", Token: 24, Left: time.Second},
	}}}
}

func TestRowOfVersion1(t *testing.T) {
	fixture, err := os.ReadFile("testdata/row-version1.json")
	if written := sampleRow().Seal(signer("ours")); err != nil || !bytes.Equal(written, bytes.TrimSpace(fixture)) {
		t.Fatalf("the format has changed (%v):\n%s", err, written)
	}
	if got, err := OpenRow(fixture, signer("ours")); !reflect.DeepEqual(got, sampleRow()) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestRowMustBeAuthentic(t *testing.T) {
	good := sampleRow().Seal(signer("ours"))
	for _, data := range [][]byte{
		nil, []byte("{}"), good[:len(good)/2], sampleRow().Seal(nil), sampleRow().Seal(signer("theirs")),
		bytes.Replace(good, []byte("web-1"), []byte("web-2"), 1), bytes.Replace(good, []byte(`_work":1`), []byte(`_work":2`), 1),
	} {
		if _, err := OpenRow(data, signer("ours")); err == nil {
			t.Errorf("%s is accepted", data)
		}
	}
}

func TestRowAgesOnlyWithinItsTerm(t *testing.T) {
	row := sampleRow()
	later := row.Reference(row.At + command.Time(time.Minute))
	got, err := row.AsOf(later)
	if err != nil || len(got.Records) != 1 || got.Records[0].Left != 59*time.Minute || got.LeftOut != 23 || got.Index != 22 {
		t.Errorf("%+v, %v", got, err)
	}
	later.Apart.Term++
	for _, reference := range []Copy{later, {}, row.Reference(row.At - 1)} {
		if got, err := row.AsOf(reference); !reflect.DeepEqual(got, row.Work) {
			t.Errorf("as of %+v: %+v, %v", reference.Apart, got, err)
		}
	}
}

func TestDigestChangesOnlyWithTheWork(t *testing.T) {
	digest := func(change func(*fsm.Record), now command.Time) [sha256.Size]byte {
		r := fsm.Record{Lock: "a:done", Owner: "web", Token: 1, Left: 100 - command.Span(now), Metadata: command.Metadata{{Key: "k", Value: "v"}}}
		change(&r)
		return Digest([]fsm.Record{r}, now)
	}
	same := func(*fsm.Record) {}
	if digest(same, 0) != digest(same, 50) {
		t.Error("it changes with the time")
	}
	for i, change := range []func(*fsm.Record){
		func(r *fsm.Record) { r.Lock = "b:done" }, func(r *fsm.Record) { r.Owner = "api" }, func(r *fsm.Record) { r.Token++ },
		func(r *fsm.Record) { r.Left++ }, func(r *fsm.Record) { r.Metadata[0].Value = "w" },
	} {
		if digest(change, 0) == digest(same, 0) {
			t.Errorf("it misses change %d", i)
		}
	}
}
