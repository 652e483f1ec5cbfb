package mandate

import (
	"testing"

	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/join/workcopy"
)

// The record has an application that is answered, and one that waits.
func samples(t *testing.T) map[string][]byte {
	keys := orPanic(secret.Parse(fixtureSecret))
	r := recordOf(200, 9)
	r.ClusterName, r.Writer, r.Commit, r.Written, r.Work = "raftlock", "10.0.0.1:7101", 250, NewStamp("first", "billing-1"), workcopy.Reference(6, 7e9)
	r.Admission = r.Admission.with(orPanic(secret.NewRecipient(false)).PublicKey())
	r.Admit(keys.Fingerprint(), func(key []byte) ([]byte, error) { return secret.SealFor(key, fixtureSecret) })
	r.Admission = r.Admission.with(orPanic(secret.NewRecipient(false)).PublicKey())
	return map[string][]byte{
		"applications.json": sealed(t, r, keys.MACs),
		"latemark.json":     orPanic(NewLateMark(lastWrite(), 200, someClosing, 78, keys.MACs)),
	}
}
