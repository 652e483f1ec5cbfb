package mandate

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/raftlock/raftlock/internal/join/workcopy"
	"github.com/raftlock/raftlock/internal/testutil/released"
)

func TestReleasedLateMarkClosesItsRecord(t *testing.T) {
	released.Each(t, "latemark.json", func(t *testing.T, file string) {
		released.RoundTrip(t, file, new(LateMark))
		m := ReadLateMark(released.Read(t, file))
		if m == nil || !m.Follows(lastWrite()) {
			t.Fatalf("the mark %+v does not follow the last write", m)
		}
		r, err := OpenRecord(m.Sealed, signerOf(t, fixtureSecret))
		if err != nil || !reflect.DeepEqual(r.Closed, someClosing.Closed) || r.Tokens != someClosing.LastToken || r.Commit != someClosing.Index {
			t.Errorf("the mark has %+v, %v", r, err)
		}
	})
}

func TestReleasedRecordKeepsItsApplications(t *testing.T) {
	released.Each(t, "applications.json", func(t *testing.T, file string) {
		released.RoundTrip(t, file, &struct {
			Format int             `json:"raftlock_arbiter"`
			Record Record          `json:"record"`
			MACs   json.RawMessage `json:"macs"`
		}{})
		got, err := OpenRecord(released.Read(t, file), signerOf(t, fixtureSecret))
		if err != nil {
			t.Fatal(err)
		}
		want := recordOf(200, 9)
		want.ClusterName, want.Writer, want.Commit = "raftlock", "10.0.0.1:7101", 250
		want.Written, want.Work, want.Admission = NewStamp("first", "billing-1"), workcopy.Reference(6, 7e9), got.Admission
		if !reflect.DeepEqual(got, want) || !got.IsGenerated() || len(got.Admission.Applications) != 2 {
			t.Fatalf("%+v", got)
		}

		answered, waiting := got.Admission.Applications[0], got.Admission.Applications[1]
		got.Sequence++
		got.Admit(got.Admission.Fingerprint, sealForTest)
		if kept := got.Admission.ApplicationOf(answered.Key); !reflect.DeepEqual(kept, &answered) || answered.Sealed == nil {
			t.Errorf("the next write has turned the answer %+v into %+v", answered, kept)
		}
		if next := got.Admission.ApplicationOf(waiting.Key); waiting.Sealed != nil || next == nil || next.Sealed == nil {
			t.Errorf("the next write has turned the application %+v into %+v", waiting, next)
		}
	})
}
