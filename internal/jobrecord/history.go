package jobrecord

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
)

const (
	historyLength = 10
	// maxInstance leaves room for an error in the same value of metadata.
	maxInstance = 100
)

// Result says what has become of an attempt.
type Result string

// The results.
const (
	ResultRunning     Result = "running"
	ResultSucceeded   Result = "succeeded"
	ResultFailed      Result = "failed"
	ResultInterrupted Result = "interrupted"
	ResultGivenUp     Result = "given_up"
)

// Attempt is one call of a job's function.
type Attempt struct {
	Due      time.Time `json:"due"`
	Started  time.Time `json:"started"`
	Instance string    `json:"instance"`
	// Millis is the duration. It is 0 unless the attempt's own instance has recorded its end.
	Millis int64  `json:"duration_ms"`
	Result Result `json:"result"`
	Error  string `json:"error,omitempty"`
	// Request is the ID of the control that asked for a manual run.
	Request string `json:"request,omitempty"`
}

// WasStopped reports whether a planned end has interrupted the attempt. Only then its own instance records that.
func (a Attempt) WasStopped() bool { return a.Result == ResultInterrupted && a.Millis > 0 }

func (a Attempt) ended() time.Time { return a.Started.Add(time.Duration(a.Millis) * time.Millisecond) }

// encode puts the length of the instance's name before it, because any character can occur in it.
func (a Attempt) encode() string {
	instance := input.Printable(a.Instance, maxInstance)
	return errorText(fmt.Sprintf("%d,%d,%d,%d,%s,%s,%s%s", a.Due.Unix(), a.Started.UnixMilli(), a.Millis, len(instance), a.Result, a.Request, instance, a.Error))
}

func decodeAttempt(text string) (_ Attempt, ok bool) {
	parts := strings.SplitN(text, ",", 7)
	if len(parts) != 7 {
		return Attempt{}, false
	}
	var numbers [4]int64
	for i := range numbers {
		var err error
		if numbers[i], err = strconv.ParseInt(parts[i], 10, 64); err != nil {
			return Attempt{}, false
		}
	}
	a := Attempt{Due: time.Unix(numbers[0], 0).UTC(), Started: time.UnixMilli(numbers[1]).UTC(), Millis: numbers[2], Result: Result(parts[4]), Request: parts[5]}
	split, rest := numbers[3], parts[6]
	if split < 0 || split > int64(len(rest)) || !fitsJSON(a.Due) || !fitsJSON(a.Started) || !fitsJSON(a.ended()) {
		return Attempt{}, false
	}
	a.Instance, a.Error = rest[:split], rest[split:]
	return a, true
}

func fitsJSON(t time.Time) bool { return t.Year() >= 0 && t.Year() <= 9999 }

// History is the last attempts, the newest first. They stay encoded, because most readers need none.
type History [historyLength]string

func historyKeys() [historyLength]string {
	return [...]string{"h0", "h1", "h2", "h3", "h4", "h5", "h6", "h7", "h8", "h9"}
}

func historyIn(metadata map[string]string) (h History) {
	for i, key := range historyKeys() {
		h[i] = metadata[key]
	}
	return h
}

func (h History) addTo(metadata map[string]string) {
	for i, key := range historyKeys() {
		if h[i] != "" {
			metadata[key] = h[i]
		}
	}
}

// Begin returns the history with a new attempt that is running.
func (h History) Begin(a Attempt) History {
	a.Result = ResultRunning
	copy(h[1:], h[:])
	h[0] = a.encode()
	return h
}

// End returns the history with the result of the attempt that was running, if it has one.
func (h History) End(result Result, took time.Duration, failure string) History {
	if a := h.Newest(); a.Result == ResultRunning {
		a.Result, a.Millis, a.Error = result, took.Milliseconds(), failure
		h[0] = a.encode()
	}
	return h
}

// Newest returns the last attempt. It is zero if there is none.
func (h History) Newest() Attempt {
	a, _ := decodeAttempt(h[0])
	return a
}

// Attempts decodes the history. It leaves out what it cannot read.
func (h History) Attempts() (attempts []Attempt) {
	for _, text := range h {
		if a, ok := decodeAttempt(text); ok {
			attempts = append(attempts, a)
		}
	}
	return attempts
}
