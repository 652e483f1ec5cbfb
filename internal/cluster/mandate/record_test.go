package mandate

import (
	"bytes"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/cluster/workcopy"
)

var usualTerms = Terms{Grace: time.Minute, TTL: 30 * time.Second}

func recordOf(generation int64, sequence uint64, changes ...func(*Record)) *Record {
	r := &Record{ID: 1, Cluster: 7, Generation: generation, Tokens: generation, Sequence: sequence, Current: usualTerms, Longest: usualTerms}
	for _, change := range changes {
		change(r)
	}
	return r
}

func off(r *Record)    { r.Off = true }
func paired(r *Record) { r.Pair = Pair{1, 2} }
func closed(r *Record) { r.Closed = Closed{Node: 1, Pause: time.Second} }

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
		Work: workcopy.Copy{Term: 21, Index: 22, LeftOut: 23, Records: []workcopy.Record{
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
