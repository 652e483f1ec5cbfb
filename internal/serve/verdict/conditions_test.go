package verdict

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/statustext"
)

func TestFailingArbiterIsAProblemBeforeLocksStop(t *testing.T) {
	if v := Judge(witness(2, "a:Leader b c", client.Conditions{ArbiterFailure: "refused"})); v.IsWell() || v.Problems[0].Grave {
		t.Errorf("%+v", v)
	}
}

func TestConditionsCountWhateverTheTextsSay(t *testing.T) {
	judge := func(members string, c client.Conditions, notes ...string) Verdict {
		w := witness(2, members)
		w.Status.Health.Conditions = &c
		for _, m := range w.Status.Members {
			m.Conditions, m.Warnings = &c, notes
			if c.ArbiterFailure != "" {
				m.WarningKinds = map[string]string{notes[0]: statustext.ArbiterFails}
			}
		}
		return Judge(w)
	}
	if v := judge("a:Leader b", client.Conditions{MandateLeft: time.Minute, Paired: true}, "with fewer than three voters"); !v.Paired || v.MandateLeft != time.Minute {
		t.Errorf("a pair: %+v", v)
	}
	if v := judge("a:Leader b", client.Conditions{MandateLeft: time.Minute}); v.Paired || v.FailureTolerance != 0 {
		t.Errorf("two voters without a warning: %+v", v)
	}
	for _, members := range []string{"a:Leader b:silent", "a:Leader"} {
		if v := judge(members, client.Conditions{MandateLeft: time.Minute, Paired: true}); v.Paired || v.FailureTolerance != 0 {
			t.Errorf("%s: %+v", members, v)
		}
	}
	if v := judge("a:Leader b c", client.Conditions{}, "cannot use the arbiter: a lock has that name"); !v.IsWell() {
		t.Errorf("a text without its condition: %+v", v)
	}
	for _, c := range []client.Conditions{{TwoClusters: "reworded"}, {PendingChange: "reworded"}, {ArbiterFailure: "in other words"}} {
		if v := judge("a:Leader b c", c, "reworded"); v.IsWell() || len(v.Notes) > 0 || v.TwoClusters != (c.TwoClusters != "") {
			t.Errorf("%+v: %+v", c, v)
		}
	}
}
