package mandate

import (
	"bytes"
	"errors"
	"slices"
)

// Admission is the part of the record by which instances share a secret that they have generated. Whoever can
// write the record can get that secret. Whoever only reads it, or a dump, finds public keys and ciphertext.
//
// A newcomer adds an Application, and the next write of a member answers that. An instance that takes over
// without the secret brings its own, and the survivors apply for that one.
type Admission struct {
	Version int `json:"version"`
	// Fingerprint is that of the last writer's secret.
	Fingerprint  []byte        `json:"fingerprint"`
	Applications []Application `json:"applications,omitempty"`
	// NeedsP256: the last writer runs in strict FIPS mode, so it cannot answer an X25519 key.
	NeedsP256 bool `json:"needs_p256,omitempty"`
}

// Application has the public key of one process. Sealed is the secret for that key, since the write with that Sequence.
type Application struct {
	Key      []byte `json:"key"`
	Sealed   []byte `json:"sealed,omitempty"`
	Sequence uint64 `json:"sequence,omitempty"`
}

const (
	admissionVersion = 1
	// maxUnanswered bounds the applications that wait for the next write. Further newcomers apply after that.
	maxUnanswered = 64
	// An answer stays for so many writes, or for fewer while a crowd makes the record large. An instance that has missed it applies again.
	answerStaysFor, answerInACrowdStaysFor = 8, 3
)

var (
	errAwaitsSecret = errors.New("waiting for the cluster's secret, which comes with the next renewal of the arbiter's record")
	errHasOwnSecret = errors.New("the running instances have generated their secret, but this one has been given a secret or certificates: " +
		"stop all running instances, and this one takes over")
)

// IsGenerated reports whether the record's cluster has generated its secret. Such a record has no MAC that proves anything.
func (r *Record) IsGenerated() bool { return r.Admission.Version != 0 || r.Secret != "" }

// ApplicationOf returns nil if the record has none with that key.
func (a *Admission) ApplicationOf(key []byte) *Application {
	if i := slices.IndexFunc(a.Applications, func(a Application) bool { return bytes.Equal(a.Key, key) }); i >= 0 {
		return &a.Applications[i]
	}
	return nil
}

// with returns a copy that has one more application.
func (a Admission) with(key []byte) Admission {
	a.Applications = append(slices.Clone(a.Applications), Application{Key: key})
	return a
}

func (a *Admission) unanswered() (n int) {
	for _, one := range a.Applications {
		if one.Sealed == nil {
			n++
		}
	}
	return n
}

// Admit answers all applications in a record that is about to be written. It drops those whose key seal refuses.
func (r *Record) Admit(fingerprint []byte, seal func(key []byte) ([]byte, error)) {
	before := r.Admission
	r.Admission = Admission{Version: admissionVersion, Fingerprint: fingerprint}
	staysFor := uint64(answerStaysFor)
	if len(before.Applications) > maxUnanswered {
		staysFor = answerInACrowdStaysFor
	}
	for _, a := range before.Applications {
		var err error
		if a.Sealed == nil {
			a.Sealed, err = seal(a.Key)
			a.Sequence = r.Sequence
		} else if !bytes.Equal(before.Fingerprint, fingerprint) {
			continue
		}
		if err == nil && r.Sequence-a.Sequence < staysFor {
			r.Admission.Applications = append(r.Admission.Applications, a)
		}
	}
}

// seekAdmission completes the step of a candidate that must wait, if it lacks the secret of the record's cluster. r may be nil.
func (m *Machine) seekAdmission(s *Situation, r *Record, step Step) Step {
	if r == nil || !s.LacksSecret {
		return step
	}
	mayApply := s.ApplicationKey != nil && r.Admission.Version == admissionVersion
	if mayApply && r.Admission.ApplicationOf(s.ApplicationKey) == nil && m.hasTurnToApply(s, r) {
		step.note(r).Admission = r.Admission.with(s.ApplicationKey)
	}
	switch clusterRuns := m.watch.SawWrite && m.watch.Unchanged < 2*s.renewalInterval(); {
	case clusterRuns && mayApply:
		step.Why = errAwaitsSecret
	case clusterRuns:
		step.Why = errHasOwnSecret
	}
	return step
}

// hasTurnToApply is false while the list is full, and while others wait for a renewal that is due. Each application
// makes the swap of a member fail that has read the record before. On a slow database, a crowd could end its mandate.
func (m *Machine) hasTurnToApply(s *Situation, r *Record) bool {
	waiting, renewalIsDue := r.Admission.unanswered(), m.watch.Unchanged >= s.renewalInterval()
	return waiting == 0 || waiting < maxUnanswered && !renewalIsDue
}
