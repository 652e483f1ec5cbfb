package verdict

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

func TestFailingArbiterIsAProblemBeforeLocksStop(t *testing.T) {
	if v := Judge(witness(2, "a:Leader b c", "cannot use the arbiter: refused")); v.IsWell() || v.Problems[0].Grave {
		t.Errorf("%+v", v)
	}
}

func TestOnlyAHealthyPairWithAMandateSurvivesAFailure(t *testing.T) {
	const mandate, fragile = "; the arbiter's mandate lasts another 1m2s; more", "with fewer than three voters, the cluster survives no failure"
	for name, c := range map[string]struct {
		witness Witness
		note    string
		paired  bool
	}{
		"a pair":             {witness(2, "a:Leader b c:Client"), mandate, true},
		"no arbiter":         {witness(2, "a:Leader b"), "", false},
		"not recorded yet":   {witness(2, "b a:Leader", fragile), mandate, false},
		"one does not reply": {witness(2, "a:Leader b:silent"), mandate, false},
		"a single voter":     {witness(2, "a:Leader"), mandate, false},
	} {
		c.witness.Status.Health.Message += c.note
		v := Judge(c.witness)
		if v.Paired != c.paired || (v.FailureTolerance == 1) != c.paired || (v.MandateLeft.Seconds() == 62) != (c.note != "") {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

func TestConditionsCountWhateverTheTextsSay(t *testing.T) {
	judge := func(members string, c client.Conditions, notes ...string) Verdict {
		w := witness(2, members, notes...)
		w.Status.Health.Conditions = &c
		for _, m := range w.Status.Members {
			m.Conditions = &c
		}
		return Judge(w)
	}
	if v := judge("a:Leader b", client.Conditions{MandateLeft: time.Minute, Paired: true}, "with fewer than three voters"); !v.Paired || v.MandateLeft != time.Minute {
		t.Errorf("a pair: %+v", v)
	}
	if v := judge("a:Leader b", client.Conditions{MandateLeft: time.Minute}); v.Paired || v.FailureTolerance != 0 {
		t.Errorf("two voters without a warning: %+v", v)
	}
	if v := judge("a:Leader b c", client.Conditions{}, "cannot use the arbiter: a lock has that name"); !v.IsWell() {
		t.Errorf("a text without its condition: %+v", v)
	}
	for _, c := range []client.Conditions{{TwoClusters: "reworded"}, {PendingChange: "reworded"}, {ArbiterFailure: "reworded"}} {
		if v := judge("a:Leader b c", c, "reworded"); v.IsWell() || len(v.Warnings) > 0 || v.TwoClusters != (c.TwoClusters != "") {
			t.Errorf("%+v: %+v", c, v)
		}
	}
}
