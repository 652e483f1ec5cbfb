// Package statustext is the one place where an English status is a protocol. Today's builds send
// client.Conditions. But builds up to d219bbd2 have only these texts: they look for them in what we send,
// and we find their conditions with Parse. So the texts cannot change while such builds are supported.
package statustext

import (
	"regexp"
	"strings"
	"time"
)

// The beginnings of warnings.
const (
	TwoClusters  = "the addresses behind Join lead to two clusters"
	Change       = "a change of the voters is waiting: "
	ArbiterFails = "cannot use the arbiter: "
	// FewVoters is from each voter, unless a third voter or an arbiter covers a failure.
	FewVoters = "with fewer than three voters"
)

// The ends of the Change warnings that are no reason to keep a voter running.
const (
	NoSuccessor = "no instance is free to become a voter: start one"
	NoReport    = "has not reported: it may run without Join"
)

const mandate = "; the arbiter's mandate lasts another "

// Mandate is the part of a health message that tells of the mandate, or "" without one.
func Mandate(left time.Duration) string {
	if left <= 0 {
		return ""
	}
	return mandate + left.Round(time.Second).String()
}

// Conditions is client.Conditions, which this package cannot import.
type Conditions struct {
	TwoClusters, PendingChange, ArbiterFailure string
	MandateLeft                                time.Duration
	Paired                                     bool
}

var mandateNote = regexp.MustCompile(mandate + `([0-9hms]+)`)

// Parse reads the conditions of an older build from its warnings, its problem or its health message.
// Paired only says that no warning denies it.
func Parse(texts ...string) Conditions {
	c := Conditions{Paired: true}
	for _, text := range texts {
		if found := mandateNote.FindStringSubmatch(text); found != nil {
			left, _ := time.ParseDuration(found[1])
			c.MandateLeft = max(left, time.Nanosecond) // it was rounded
		}
		if i := strings.Index(text, TwoClusters); i >= 0 {
			c.TwoClusters = text[i:]
		}
		atRest := strings.HasSuffix(text, NoSuccessor) || strings.HasSuffix(text, NoReport)
		switch {
		case strings.HasPrefix(text, Change) && !atRest:
			c.PendingChange = text
		case strings.HasPrefix(text, ArbiterFails):
			c.ArbiterFailure = text
		case strings.HasPrefix(text, FewVoters):
			c.Paired = false
		}
	}
	return c
}
