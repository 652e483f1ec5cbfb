package mandate

import (
	"bytes"
	"os"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/fsm"
)

func lastWrite() *Record {
	r := recordOf(200, 9)
	r.Nonce, r.Writer, r.Written, r.Count = 77, "web-1:7101", NewStamp("a", "web-1"), Count{countVersion, "a", time.Minute}
	return r
}

var someClosing = Closing{Closed: Closed{Node: 1, Pause: fsm.Leases{ByName: map[string]time.Duration{"outbox": 8 * time.Second}}}, Index: 300, LastToken: 1 << 50}

func TestLateMarkKeepsItsWriterAndDropsTheCount(t *testing.T) {
	written, err := NewLateMark(lastWrite(), 200, someClosing, 78, nil)
	if err != nil {
		t.Fatal(err)
	}
	stored, err := os.ReadFile("testdata/latemark-version1.json")
	if err != nil {
		t.Fatal(err, string(written))
	}
	for _, data := range [][]byte{written, bytes.TrimSpace(stored)} {
		m, last := ReadLateMark(data), lastWrite()
		r, err := OpenRecord(m.Sealed, nil)
		if err != nil {
			t.Fatal(err)
		}
		isClosed := r.Closed.Node == 1 && r.Closed.Pause.Of("outbox") == 8*time.Second && r.Tokens == 1<<50 && r.Commit == 300
		if !isClosed || r.Writer != last.Writer || r.Written != last.Written || r.Count != (Count{}) || !r.Renews(last) {
			t.Errorf("the mark has %+v", r)
		}
		rolledBackAndRewritten := lastWrite()
		rolledBackAndRewritten.Nonce++
		if !m.Follows(last) || m.Follows(nil) || m.Follows(r) || m.Follows(rolledBackAndRewritten) {
			t.Error("it must follow the last write, and no other")
		}
	}
}

func TestLateMarkIsOnlyForTheVotersOwnRecord(t *testing.T) {
	off := lastWrite()
	off.Off = true
	for name, last := range map[string]*Record{"none": nil, "off": off, "a later generation": recordOf(300, 1)} {
		if _, err := NewLateMark(last, 200, someClosing, 78, nil); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}
