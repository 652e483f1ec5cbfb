package history

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"time"
)

// A History is a record of client operations and their results. The order of Ops does not affect
// the check. Reports number the operations from 1.
type History struct{ Ops []Op }

// ErrMalformed is returned by [Read] if its input is not a valid history. Retrying does not help.
var ErrMalformed = errors.New("history: malformed")

// header is the first line of a history. A change that older readers would
// misunderstand gets another version.
type header struct {
	Format  string `json:"format"`
	Version int    `json:"version"`
}

const (
	format = "raftlock-history"
	// Version 1 has no shared locks or semaphores.
	oldestVersion = 1
	newestVersion = 2
)

// WriteTo writes the history as JSON lines: a header, followed by one operation per line, so that
// operation n is on line n+1. Times are in nanoseconds.
func (h *History) WriteTo(w io.Writer) (int64, error) {
	counter := &countingWriter{w: w}
	buffered := bufio.NewWriter(counter)
	encoder := json.NewEncoder(buffered)
	encoder.SetEscapeHTML(false)
	err := encoder.Encode(header{Format: format, Version: newestVersion})
	for i := range h.Ops {
		if err == nil {
			err = encoder.Encode(&h.Ops[i])
		}
	}
	if err == nil {
		err = buffered.Flush()
	}
	return counter.n, err
}

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.n += int64(n)
	return n, err
}

// Read parses a history in the format of [History.WriteTo]. For invalid input, the error wraps
// [ErrMalformed] and includes the line number. Errors from r are returned unchanged.
func Read(r io.Reader) (*History, error) {
	lines := bufio.NewReader(r)
	h := &History{}
	for number := 1; ; number++ {
		line, err := lines.ReadBytes('\n')
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}
		atEnd := err != nil
		if line = bytes.TrimSpace(line); atEnd && len(line) == 0 && number > 1 {
			return h, nil
		}
		if err := h.take(line, number); err != nil {
			return nil, fmt.Errorf("%w: line %d: %w", ErrMalformed, number, err)
		}
		if atEnd {
			return h, nil
		}
	}
}

func (h *History) take(line []byte, number int) error {
	if number == 1 {
		var head header
		if err := decode(line, &head); err != nil {
			return fmt.Errorf("no header: %w", err)
		}
		if head.Format != format || head.Version < oldestVersion || head.Version > newestVersion {
			return fmt.Errorf("the format is %q version %d, want %q version %d or %d", head.Format, head.Version, format, oldestVersion, newestVersion)
		}
		return nil
	}
	var op Op
	if err := decode(line, &op); err != nil {
		return err
	}
	h.Ops = append(h.Ops, op)
	return op.validate()
}

// decode takes one value, and nothing that it does not know: a field that is
// misspelt would hide what it says.
func decode(line []byte, into any) error {
	decoder := json.NewDecoder(bytes.NewReader(line))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(into); err != nil {
		if errors.Is(err, io.EOF) {
			return errors.New("the line is empty")
		}
		return err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected data after the object")
	}
	return nil
}

var outcomes = map[Outcome]bool{OK: true, Refused: true, Failed: true, Unknown: true, Open: true}

var calls = map[Call]bool{Acquire: true, Release: true, Renew: true, Look: true, Enqueue: true, Cancel: true, Write: true}

// validate says what is impossible about an operation.
func (o *Op) validate() error {
	switch {
	case !calls[o.Call]:
		return fmt.Errorf("unknown call %q", o.Call)
	case !outcomes[o.Outcome]:
		return fmt.Errorf("unknown outcome %q", o.Outcome)
	case o.From < 0 || o.Outcome != Open && o.To < o.From || o.Outcome == Open && o.To != 0:
		return fmt.Errorf("invalid time range from %d to %d", o.From, o.To)
	case max(o.From, o.To, abs(o.TTL), abs(o.Timeout), abs(o.Expires)) > longest:
		return fmt.Errorf("a duration exceeds %v", longest)
	}
	return nil
}

// longest bounds every time in a history, so that sums of them are times, too.
const longest = 40 * 365 * 24 * time.Hour

func abs(d time.Duration) time.Duration { return max(d, -max(d, -math.MaxInt64)) }
