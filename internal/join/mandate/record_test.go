package mandate

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/join/autopilot"
	"github.com/raftlock/raftlock/internal/join/workcopy"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

var usualLimits = limitsOf(time.Minute, 30*time.Second)

func limitsOf(grace, ttl time.Duration) Limits { return Limits{grace, fsm.Leases{Others: ttl}} }

func named(others time.Duration, lock string, ttl time.Duration) fsm.Leases {
	return fsm.Leases{Others: others, ByName: map[string]time.Duration{lock: ttl}}
}

func recordOf(generation int64, sequence uint64, changes ...func(*Record)) *Record {
	r := &Record{ID: 1, Cluster: 7, Generation: generation, Tokens: generation, Sequence: sequence, Current: usualLimits, Longest: usualLimits}
	for _, change := range changes {
		change(r)
	}
	return r
}

func off(r *Record)    { r.Off = true }
func paired(r *Record) { r.Pair = Pair{1, 2} }
func closed(r *Record) { r.Closed = Closed{Node: 1, Pause: fsm.Leases{Others: time.Second}} }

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

// checkEscapedForm checks that a record is written as in a fixture of a build that did not escape its text.
func checkEscapedForm(t *testing.T, r *Record, fixture []byte) {
	t.Helper()
	var want envelope
	if err := json.Unmarshal(bytes.ReplaceAll(fixture, []byte("ü"), []byte(`\u00fc`)), &want); err != nil {
		t.Fatal(err)
	}
	sign := signerOf(t, fixtureSecret)
	want.MACs = sign(want.Record)
	if text, _ := json.Marshal(want); !bytes.Equal(sealed(t, r, sign), text) {
		t.Errorf("the format has changed:\n%s", sealed(t, r, sign))
	}
}

func TestRecordOfVersion1(t *testing.T) {
	want := &Record{
		ID: 11, Cluster: 1<<63 + 12, ClusterName: "raftlock", Generation: 1_800_000_000_000_013, Sequence: 14, Writer: "10.0.0.1:7101", Nonce: 15,
		Tokens: 1_800_000_000_000_016, Current: usualLimits, Longest: limitsOf(2*time.Minute, time.Hour),
		Pair: Pair{17, 18}, Closed: Closed{Node: 19, Pause: fsm.Leases{Others: time.Second}}, Off: true,
		Began: Takeover{Reason: Abandoned, Instance: "billing-1", At: time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC), Pause: 20 * time.Second, FromLog: true},
		Work: workcopy.Copy{Term: 21, Index: 22, LeftOut: 23, Records: []workcopy.Record{
			{Lock: "report <ü>:done", Owner: "web-1", Token: 24, Left: time.Hour, Metadata: map[string]string{input.UntilKey: "2027-01-03T00:00:00.000Z"}},
		}},
	}
	fixture, _ := os.ReadFile("testdata/record-version1.json")
	checkEscapedForm(t, want, fixture)
	if got, err := OpenRecord(fixture, signerOf(t, fixtureSecret)); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestRecordOfVersion2(t *testing.T) {
	fixture, err := os.ReadFile("testdata/record-version2.json")
	if err != nil {
		t.Fatal(err)
	}
	got, err := OpenRecord(fixture, signerOf(t, fixtureSecret))
	if err != nil {
		t.Fatal(err)
	}
	checkEscapedForm(t, got, fixture)
	long := named(30*time.Second, "export <ü>", time.Hour)
	if !reflect.DeepEqual(got.Longest.TTL, long) || !reflect.DeepEqual(got.Closed.Pause, long) || got.Floor != 150 || got.Began.Reserved != 1 {
		t.Errorf("%+v", got)
	}
	records, err := got.Work.Beyond(0, 0)
	if err != nil || len(records) != 100 || records[0].Lock != "report/99:done" || records[0].Left != command.Span(time.Hour) {
		t.Errorf("%v, %v", records, err)
	}
}

// The clocks of version 3 are ignored. Version 4 has the count instead.
func TestRecordOfVersions3And4(t *testing.T) {
	want := recordOf(200, 9, func(r *Record) {
		r.WriterAlsoAt, r.Written = "198.51.100.7:7101", NewStamp("first", "billing-1")
		r.Work = workcopy.Copy{LeftOut: 5, Apart: &workcopy.Apart{Term: 6, Now: 7_000_000_000}}
	})
	open := func(name string) []byte {
		fixture, _ := os.ReadFile(name)
		if got, err := OpenRecord(fixture, signerOf(t, fixtureSecret)); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", name, got, err)
		}
		return bytes.TrimSpace(fixture)
	}
	open("testdata/record-version3.json")
	countOf("second", 12*time.Second)(want)
	want.Commit = 250
	if written := sealed(t, want, signerOf(t, fixtureSecret)); !bytes.Equal(written, open("testdata/record-version4.json")) {
		t.Errorf("the format has changed:\n%s", written)
	}
}

// Such a build keeps only the keys that it knows, and gets a mandate for any name.
func TestWriterWithoutNamesLeavesOneBound(t *testing.T) {
	text, err := json.Marshal(Limits{time.Minute, named(time.Second, "export", time.Hour)})
	var older struct {
		Grace time.Duration `json:"grace_ns"`
		TTL   time.Duration `json:"ttl_ns"`
	}
	err = errors.Join(err, json.Unmarshal(text, &older))
	text, _ = json.Marshal(older)
	var got Limits
	if err = errors.Join(err, json.Unmarshal(text, &got)); err != nil || !reflect.DeepEqual(got, limitsOf(time.Minute, time.Hour)) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestLargestRecordFitsEveryStore(t *testing.T) {
	r := recordOf(1, 1)
	for n := range 100 {
		r.Longest.TTL.Add(fmt.Sprintf("%03d%s", n, strings.Repeat("<", 47)), time.Hour+time.Duration(n))
	}
	var records []fsm.Record
	for range 5000 {
		records = append(records, fsm.Record{Lock: rand.Text() + ":done"})
	}
	r.Current, r.Closed = r.Longest, Closed{Node: 1, Pause: r.Longest.TTL}
	r.Work, _, _ = workcopy.Of(1, 1, records)
	r.Written = NewStamp(strings.Repeat("<", 64), strings.Repeat("<", 64))
	countOf(r.Written.Primary, time.Hour)(r)
	if size := len(sealed(t, r, nil)); size > arbiter.MaxRecordBytes || r.Work.LeftOut == 0 {
		t.Errorf("%d bytes, %d left out", size, r.Work.LeftOut)
	}
}

func TestPairMarkMustFitTheLog(t *testing.T) {
	for _, c := range []struct {
		mark   Pair
		voters []uint64
		want   bool
	}{
		{Pair{1, 2}, []uint64{1, 2}, true}, {Pair{1, 2}, []uint64{1}, true}, {Pair{A: 1}, []uint64{1, 5}, true},
		{Pair{1, 2}, []uint64{1, 2, 3}, false}, {Pair{1, 2}, []uint64{1, 3}, false}, {Pair{1, 2}, []uint64{2}, false},
		{Pair{A: 1}, []uint64{1, 2, 3}, false}, {Pair{A: 2}, []uint64{1, 2}, false},
	} {
		seats := []autopilot.Seat{{Node: 9}}
		for _, node := range c.voters {
			seats = append(seats, autopilot.Seat{Node: node, Voter: true})
		}
		if c.mark.Describes(1, seats) != c.want {
			t.Errorf("%+v", c)
		}
	}
}
