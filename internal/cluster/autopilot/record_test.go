package autopilot

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// fixtureSecret has signed testdata/record-version1.json, and protects nothing.
const fixtureSecret = "raftlock1_000000000000000000000000000000000000000000000000000000000000000066687aad"

func signerOf(t *testing.T, secrets ...string) Signer {
	t.Helper()
	keys, err := secret.Parse(strings.Join(secrets, ","))
	if err != nil {
		t.Fatal(err)
	}
	return keys.MACs
}

func sealed(t *testing.T, r *Record, sign Signer) []byte {
	t.Helper()
	data, err := r.Seal(sign)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestRecordOfVersion1(t *testing.T) {
	want := &Record{
		ID: 11, Cluster: 1<<63 + 12, ClusterName: "raftlock", Generation: 1_800_000_000_000_013, Sequence: 14, Writer: "10.0.0.1:7101", Nonce: 15,
		Tokens: 1_800_000_000_000_016, Current: Terms{time.Minute, 30 * time.Second}, Longest: Terms{2 * time.Minute, time.Hour},
		Pair: Pair{17, 18}, Closed: Closed{19, time.Second}, Off: true,
		Began: Takeover{Reason: Abandoned, Instance: "billing-1", At: time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC), Pause: 20 * time.Second, FromLog: true},
		Work: Work{Term: 21, Index: 22, LeftOut: 23, Records: []WorkRecord{
			{Lock: "report <ü>:done", Owner: "web-1", Token: 24, Left: time.Hour, Metadata: map[string]string{input.UntilKey: "2027-01-03T00:00:00.000Z"}},
		}},
	}
	fixture, err := os.ReadFile("testdata/record-version1.json")
	if written := sealed(t, want, signerOf(t, fixtureSecret)); err != nil || !bytes.Equal(written, bytes.TrimSpace(fixture)) {
		t.Errorf("the format has changed (%v):\n%s", err, written)
	}
	if got, err := OpenRecord(fixture, signerOf(t, fixtureSecret)); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestRecordSurvivesTheRotationOfASecret(t *testing.T) {
	old, next := secret.New(), secret.New()
	steps := []Signer{signerOf(t, old), signerOf(t, old, next), signerOf(t, next, old), signerOf(t, next), nil}
	for w, writer := range steps {
		for r, reader := range steps {
			_, err := OpenRecord(sealed(t, recordOf(1, 1), writer), reader)
			if sharesASecret := w == r || max(w, r) < 4 && max(w-r, r-w) < 3; (err == nil) != sharesASecret {
				t.Errorf("written at step %d, and read at %d: %v", w, r, err)
			}
		}
	}
}

func TestBadRecordsNameTheirCause(t *testing.T) {
	sign := signerOf(t, fixtureSecret)
	good := string(sealed(t, recordOf(1, 1), sign))
	for data, want := range map[string]string{
		"text": "unreadable", "{}": "unreadable", good[:len(good)/2]: "unreadable", string(sealed(t, &Record{}, sign)): "unreadable",
		strings.Replace(good, `"sequence":1`, `"sequence":2`, 1):                 "was edited",
		strings.Replace(good, `"raftlock_arbiter":1`, `"raftlock_arbiter":2`, 1): "upgrade this instance",
	} {
		if _, err := OpenRecord([]byte(data), sign); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.60s: %v", data, err)
		}
	}
}

func TestCopyOfWorkKeepsJobsFirst(t *testing.T) {
	var records []fsm.Record
	for n := range int64(1000) {
		records = append(records, fsm.Record{Lock: fmt.Sprintf("%0200d:done", n), Owner: "web", Token: 10 + n})
	}
	records = append(records,
		fsm.Record{Lock: "job:job:AAAAAAAAAAAAAAAA:done", Owner: input.JobOwner, Token: 2},
		fsm.Record{Lock: "job:job-pause-AAAAAAAAAA:done", Owner: input.JobOwner, Token: 1})
	r := recordOf(1, 1)
	r.Work = CopyWork(3, 4, records)
	kept := r.Work.Records
	if size := len(sealed(t, r, nil)); size > MaxWorkBytes+1024 || len(kept)+r.Work.LeftOut != 1002 || kept[0].Token != 1 || kept[1].Token != 2 || kept[2].Token != 1009 {
		t.Errorf("%d bytes, %d left out, and first %+v", size, r.Work.LeftOut, kept[:3])
	}
	if len(r.Work.Beyond(&Log{Term: 3, Index: 3})) != len(kept) || r.Work.Beyond(&Log{Term: 3, Index: 4}) != nil {
		t.Error("the copy must replace only what is older")
	}
}
