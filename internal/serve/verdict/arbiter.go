package verdict

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
)

var mandateNote = regexp.MustCompile(`; the arbiter's mandate lasts another ([0-9hms]+)`)

// A voter has this note unless a third voter or an arbiter covers a failure.
const fragileNote = "with fewer than three voters"

// CutMandate takes the note about the mandate out of a health message, because it is no warning.
func CutMandate(message string) (rest, note string) {
	note = mandateNote.FindString(message)
	return strings.Replace(message, note, "", 1), note
}

func (v *Verdict) judgeArbiter(a *account) {
	found := mandateNote.FindStringSubmatch(a.health.Message)
	if found == nil {
		return
	}
	v.MandateLeft, _ = time.ParseDuration(found[1]) // 0 if it is no duration
	v.Paired = v.Voters == 2 && v.IsWell() && !slices.ContainsFunc(a.members, func(m *client.MemberStatus) bool {
		return votes(m) && slices.ContainsFunc(m.Warnings, func(note string) bool { return strings.HasPrefix(note, fragileNote) })
	})
	if v.Paired {
		v.FailureTolerance = 1
	}
}
