package jobrecord

import (
	"crypto/rand"
	"strings"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
)

// Records and controls have suffixes of one length. So one pattern without * finds both, and
// both fit the longest name.
const (
	stem         = input.JobStem
	infix        = stem + ":"
	controlInfix = stem + "-"
	randomChars  = 16
	suffixBytes  = len(infix) + randomChars + len(input.DoneSuffix)

	// MaxName is the longest name of a job, in bytes.
	MaxName = input.MaxID - suffixBytes
)

// NewLock returns an unused name for a record of a job.
func NewLock(job string) string { return job + infix + rand.Text()[:randomChars] + input.DoneSuffix }

// JobOf returns the job whose state a lock of this name may store, or "". See StoresState.
func JobOf(lock string) string {
	end := len(lock) - suffixBytes
	if end <= 0 || !strings.HasSuffix(lock, input.DoneSuffix) {
		return ""
	}
	if mark := lock[end : end+len(infix)]; mark != infix && mark != controlInfix {
		return ""
	}
	return lock[:end]
}

// Filter selects the records and controls of the jobs whose names match a pattern.
func Filter(pattern string) *client.LockFilter {
	return &client.LockFilter{LockIDPattern: pattern + stem + strings.Repeat("?", 1+randomChars) + input.DoneSuffix, OnlyHeld: true}
}

// NewControlLock returns an unused name for a control of a job.
func NewControlLock(job string, kind Kind) string {
	return job + controlInfix + (string(kind) + "-" + rand.Text())[:randomChars] + input.DoneSuffix
}

// ControlPattern matches the controls of the jobs whose names match a pattern.
func ControlPattern(pattern string) string {
	return pattern + controlInfix + strings.Repeat("?", randomChars) + input.DoneSuffix
}

// kindOf returns the kind of control that a lock of a job stores. It reports false for a record.
func kindOf(lock string) (Kind, bool) {
	rest, isControl := strings.CutPrefix(lock[len(JobOf(lock)):], controlInfix)
	kind, _, _ := strings.Cut(rest, "-")
	return Kind(kind), isControl
}
