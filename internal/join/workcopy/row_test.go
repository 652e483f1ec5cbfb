package workcopy

import (
	"bytes"
	"crypto/sha256"
	"os"
	"reflect"
	"testing"
	"time"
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
	fixture, err := os.ReadFile("testdata/row-version1-ascii.json")
	if written := sampleRow().Seal(signer("ours")); err != nil || !bytes.Equal(written, bytes.TrimSpace(fixture)) {
		t.Fatalf("the format has changed (%v):\n%s", err, written)
	}
	unescaped, _ := os.ReadFile("testdata/row-version1.json")
	for _, data := range [][]byte{fixture, unescaped} {
		if got, err := OpenRow(data, signer("ours")); !reflect.DeepEqual(got, sampleRow()) {
			t.Errorf("%+v, %v", got, err)
		}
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

func TestRowSaysUpToWhereAllAreComplete(t *testing.T) {
	want := sampleRow()
	want.Complete = Entry{20, 19}
	fixture, _ := os.ReadFile("testdata/row-version1-complete.json")
	if got, err := OpenRow(fixture, signer("ours")); !reflect.DeepEqual(got, want) || !bytes.Equal(want.Seal(signer("ours")), bytes.TrimSpace(fixture)) {
		t.Errorf("the format has changed (%v):\n%s", err, want.Seal(signer("ours")))
	}
}
