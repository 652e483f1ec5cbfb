package jobrecord

import (
	"crypto/rand"
	"strconv"
	"time"

	"github.com/raftlock/raftlock/client"
)

const controlVersion = "1"

// Kind says what a control is for. It is a part of the lock's name.
type Kind string

// The kinds of controls.
const (
	Pause   Kind = "pause"  // a pause, or its end
	Request Kind = "run"    // asks for a manual run
	Manual  Kind = "result" // the manual runs; it has the Serial and ID of the last request that was taken up
)

// Control is an operator's order, or the answer to one. The zero value stands for none.
type Control struct {
	Grant
	Kind Kind
	// Serial is one more than its writer has read. The random ID orders controls with equal serials.
	Serial int64
	ID     string
	// Time is when a Pause began or ended. For the other kinds, it is the due time of the run.
	Time    time.Time
	Paused  bool
	History History
	// Skipped is in a Pause. No due time up to it starts any more.
	Skipped time.Time
}

// NewControl returns a control that supersedes those up to a serial.
func NewControl(kind Kind, after int64, t time.Time) Control {
	return Control{Kind: kind, Serial: after + 1, ID: rand.Text()[:10], Time: t}
}

// IsRunning reports whether a manual run has begun, and nobody has recorded its end.
func (c Control) IsRunning() bool { return c.History.Newest().Result == ResultRunning }

// Follows reports whether c belongs to a later order than other does.
func (c Control) Follows(other Control) bool {
	return c.Serial > other.Serial || c.Serial == other.Serial && c.ID > other.ID
}

// Supersedes reports whether old is of no more use beside c. A result also supersedes its request.
func (c Control) Supersedes(old Control) bool {
	switch {
	case old.Follows(c):
		return false
	case c.Kind != old.Kind:
		return c.Kind == Manual && old.Kind == Request
	case c.Follows(old):
		return true
	case c.IsRunning() != old.IsRunning():
		return old.IsRunning()
	}
	return c.Token > old.Token
}

// Metadata encodes the control.
func (c Control) Metadata() map[string]string {
	m := map[string]string{"version": controlVersion, "serial": strconv.FormatInt(c.Serial, 10), "id": c.ID, "time": c.Time.UTC().Format(time.RFC3339Nano)}
	if c.Kind == Pause {
		m["paused"] = strconv.FormatBool(c.Paused)
	}
	if !c.Skipped.IsZero() {
		m["skipped"] = c.Skipped.UTC().Format(time.RFC3339Nano)
	}
	c.History.addTo(m)
	return m
}

func parseControl(lock *client.LockInfo, kind Kind) (c Control, err error) {
	m := lock.Metadata
	c = Control{Grant: grantOf(lock), Kind: kind, ID: m["id"], Paused: m["paused"] == "true", History: historyIn(m)}
	if m["version"] != controlVersion {
		return Control{}, badKey(lock, "version")
	}
	if c.Serial, err = strconv.ParseInt(m["serial"], 10, 64); err != nil || c.Serial <= 0 {
		return Control{}, badKey(lock, "serial")
	}
	if c.Time, err = parseTime(m["time"]); err != nil {
		return Control{}, badKey(lock, "time")
	}
	if text := m["skipped"]; text != "" {
		if c.Skipped, err = parseTime(text); err != nil {
			return Control{}, badKey(lock, "skipped")
		}
	}
	// An operator's clock that is ahead must not skip the future.
	if !c.Written.IsZero() && c.Skipped.Sub(c.Written) > ClockTolerance {
		c.Skipped = c.Written
	}
	return c, nil
}
