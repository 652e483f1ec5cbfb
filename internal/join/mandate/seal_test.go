package mandate

import (
	"fmt"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/base/secret"
)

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
		strings.Replace(good, `"raftlock_arbiter":1`, `"raftlock_arbiter":3`, 1): "upgrade this instance",
	} {
		if _, err := OpenRecord([]byte(data), sign); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%.60s: %v", data, err)
		}
	}
}
