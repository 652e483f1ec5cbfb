package verdict

import "testing"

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
