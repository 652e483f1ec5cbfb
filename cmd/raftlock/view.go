package main

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"
	"unicode"

	"github.com/raftlock/raftlock/client"
)

// lockView is a lock as --json shows it. Instants are those of the leader's wall
// clock, what is left is counted here and now.
type lockView struct {
	Lock       string            `json:"lock"`
	Held       bool              `json:"held"`
	Owner      string            `json:"owner,omitempty"`
	Token      int64             `json:"token"` // of the last grant, if it is not held
	AcquiredAt *time.Time        `json:"acquired_at,omitempty"`
	ModifiedAt *time.Time        `json:"modified_at,omitempty"`
	HeldFor    float64           `json:"held_seconds"`
	Left       float64           `json:"left_seconds"`
	Waiters    int32             `json:"waiters"`
	Queue      []waiterView      `json:"queue,omitempty"`
	Metadata   map[string]string `json:"metadata,omitempty"`
	Holders    int32             `json:"holders,omitempty"` // if there are several
	Shares     []shareView       `json:"shares,omitempty"`
}

type shareView struct {
	Owner      string            `json:"owner"`
	Token      int64             `json:"token"`
	Weight     int32             `json:"weight"`
	Limit      int32             `json:"limit"`
	AcquiredAt *time.Time        `json:"acquired_at,omitempty"`
	Left       float64           `json:"left_seconds"`
	Metadata   map[string]string `json:"metadata,omitempty"`
}

type waiterView struct {
	Position int32      `json:"position"` // from 1
	Client   string     `json:"client"`
	Priority int32      `json:"priority"`
	Since    *time.Time `json:"since,omitempty"`
	TimesOut float64    `json:"times_out_seconds"`
	Weight   int32      `json:"weight,omitempty"` // with Limit, if it waits for a share
	Limit    int32      `json:"limit,omitempty"`
}

func viewOf(info *client.LockInfo, now time.Time) lockView {
	v := lockView{
		Lock: info.LockID, Held: info.OwnerID != "", Owner: info.OwnerID, Token: info.Version,
		ModifiedAt: instant(info.LastModifiedAt), Waiters: info.WaiterCount, Metadata: info.Metadata,
	}
	if v.Held {
		v.AcquiredAt, v.Left = instant(info.AcquiredAt), seconds(info.ExpiresAt, now)
		v.HeldFor = seconds(now, info.AcquiredAt)
	}
	for _, w := range info.WaitersInfo {
		waiter := waiterView{
			Position: w.Position + 1, Client: w.ClientID, Priority: w.Priority,
			Since: instant(w.EnqueuedAt), TimesOut: seconds(w.TimeoutAt, now),
		}
		if w.Limit > w.Weight {
			waiter.Weight, waiter.Limit = w.Weight, w.Limit
		}
		v.Queue = append(v.Queue, waiter)
	}
	if info.HolderCount > 1 {
		v.Holders = info.HolderCount
	}
	for _, h := range info.Holders {
		if h.Limit > h.Weight {
			v.Shares = append(v.Shares, shareView{
				Owner: h.ClientID, Token: h.Version, Weight: h.Weight, Limit: h.Limit,
				AcquiredAt: instant(h.AcquiredAt), Left: seconds(h.ExpiresAt, now), Metadata: h.Metadata,
			})
		}
	}
	return v
}

// holder names the first holder, and says how many others there are.
func (v *lockView) holder() string {
	if v.Holders > 1 {
		return fmt.Sprintf("%s and %d more", v.Owner, v.Holders-1)
	}
	return v.Owner
}

func instant(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	utc := t.UTC()
	return &utc
}

// seconds are what is left until then, to the millisecond.
func seconds(then, now time.Time) float64 {
	if then.IsZero() {
		return 0
	}
	return max(0, then.Sub(now)).Round(time.Millisecond).Seconds()
}

// span shows seconds to people.
func span(seconds float64) string {
	d := time.Duration(seconds * float64(time.Second))
	if d >= 10*time.Second {
		return d.Round(time.Second).String()
	}
	return d.Round(100 * time.Millisecond).String()
}

func clockTime(t *time.Time) string {
	if t == nil {
		return "-"
	}
	return t.Local().Format("2006-01-02 15:04:05")
}

// pairs shows a map in the order of its keys.
func pairs(m map[string]string) string {
	var list []string
	for _, key := range slices.Sorted(maps.Keys(m)) {
		list = append(list, harmless(key)+"="+harmless(m[key]))
	}
	return strings.Join(list, " ")
}

// isHarmful reports whether a character could forge a line, reverse one, or steer the terminal.
func isHarmful(r rune) bool { return unicode.In(r, unicode.Cc, unicode.Bidi_Control) }

// harmless quotes a text that has harmful characters.
func harmless(text string) string {
	if strings.ContainsFunc(text, isHarmful) {
		return strconv.Quote(text)
	}
	return text
}

// orDash is what stands in a column that has nothing to say.
func orDash(text string) string {
	if text == "" {
		return "-"
	}
	return text
}

// table writes rows in columns, the first row being their names. It makes each cell harmless.
func table(out io.Writer, rows [][]string) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	for _, row := range rows {
		cells := make([]string, len(row))
		for i, cell := range row {
			cells[i] = harmless(cell)
		}
		// A cell that ends its line has no tab: nothing is padded behind it.
		if _, err := fmt.Fprintln(w, strings.Join(cells, "\t")); err != nil {
			return err
		}
	}
	return w.Flush()
}

// printJSON writes a value as people can read it, too.
func printJSON(out io.Writer, value any) error {
	e := json.NewEncoder(out)
	e.SetIndent("", "  ")
	e.SetEscapeHTML(false)
	return e.Encode(value)
}
