package mandate

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"reflect"
	"testing"
)

func sealForTest(key []byte) ([]byte, error) {
	if len(key) == 0 {
		return nil, errors.New("no key")
	}
	return append([]byte("for "), key...), nil
}

func TestApplicationIsAnsweredAndThenDropped(t *testing.T) {
	r := recordOf(200, 9)
	r.Admit([]byte("ours"), sealForTest)
	p := newProcess(r, 0)
	p.situation.LacksSecret, p.situation.ApplicationKey = true, []byte("key")
	if first, second := p.visit(), p.visit(); first.Action != Note || second.Action != Wait || p.record.Sequence != 10 {
		t.Fatalf("it applies with %+v, and then has %+v", first, second)
	}
	r = p.record
	r.Admission = r.Admission.with(nil)
	for writes := range answerStaysFor + 1 {
		r.Sequence++
		r.Admit([]byte("ours"), sealForTest)
		if answered := len(r.Admission.Applications) == 1 && string(r.Admission.Applications[0].Sealed) == "for key"; answered != (writes < answerStaysFor) {
			t.Errorf("after %d more writes: %+v", writes, r.Admission)
		}
	}
}

func TestCrowdGetsInByTurnsAndKeepsTheRecordSmall(t *testing.T) {
	r, waiting := recordOf(200, 9), map[string]bool{}
	for n := range 10 * maxUnanswered {
		waiting[fmt.Sprint(n)] = true
	}
	for range 11 {
		r.Sequence++
		r.Admit([]byte("ours"), sealForTest)
		for key := range waiting {
			if own := r.Admission.ApplicationOf([]byte(key)); own != nil && own.Sealed != nil {
				delete(waiting, key)
				continue
			}
			p := newProcess(r, 0)
			p.situation.LacksSecret, p.situation.ApplicationKey = true, []byte(key)
			p.visit()
			r.Admission = p.record.Admission
		}
		if n := len(r.Admission.Applications); n > (answerInACrowdStaysFor+1)*maxUnanswered {
			t.Fatalf("the record has %d applications", n)
		}
	}
	if len(waiting) > 0 {
		t.Errorf("%d newcomers still wait", len(waiting))
	}
}

func TestApplicantLetsADueRenewalGoFirst(t *testing.T) {
	r := recordOf(200, 9)
	r.Admit([]byte("ours"), sealForTest)
	r.Admission = r.Admission.with([]byte("another"))
	p := newProcess(r, 0)
	p.visit()
	p.situation.Now = p.situation.Now.Add(RenewalInterval(p.situation.Grace))
	p.situation.LacksSecret, p.situation.ApplicationKey = true, []byte("key")
	if step := p.visit(); step.Action != Wait {
		t.Errorf("before the renewal: %+v", step)
	}
	p.renewedBy("other:1")
	if step := p.visit(); step.Action != Note {
		t.Errorf("after the renewal: %+v", step)
	}
}

func TestAnswersEndWithTheirSecret(t *testing.T) {
	r := recordOf(200, 9)
	r.Admission = r.Admission.with([]byte("key"))
	if r.Admit([]byte("old"), sealForTest); len(r.Admission.Applications) != 1 {
		t.Errorf("%+v", r.Admission)
	}
	if r.Admit([]byte("new"), sealForTest); r.Admission.Applications != nil {
		t.Errorf("%+v", r.Admission)
	}
}

func TestAdmissionOfVersion1(t *testing.T) {
	want := recordOf(200, 9)
	want.Admission = want.Admission.with([]byte("first"))
	want.Admit([]byte("fingerprint"), sealForTest)
	want.Admission = want.Admission.with([]byte("second"))
	fixture, _ := os.ReadFile("testdata/admission-version1.json")
	if got, err := OpenRecord(fixture, nil); !reflect.DeepEqual(got, want) || !bytes.Equal(sealed(t, want, nil), bytes.TrimSpace(fixture)) {
		t.Errorf("the format has changed (%v):\n%s", err, sealed(t, want, nil))
	}
}
