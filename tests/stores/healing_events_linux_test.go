package stores_test

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"
)

// sighting is a line in the file of events: see internal/service.
type sighting struct {
	at                 time.Time
	who, kind, subject string
	number             int64 // a token, a due time, or how many more voters may fail
}

func (e sighting) String() string {
	return fmt.Sprint(e.at.Format("15:04:05.000 "), e.who, " ", e.kind, " ", e.subject, " ", e.number)
}

// eventFile follows the file of events while it grows.
type eventFile struct {
	t       testing.TB
	reader  *bufio.Reader
	partial string
	seen    []sighting
}

// find returns the events of a kind since a time, in the order of their times. An empty who or
// subject matches all. It fails the test if a command of any process has failed.
func (f *eventFile) find(since time.Time, who, kind, subject string) (found []sighting) {
	f.t.Helper()
	f.readNew()
	for _, e := range f.seen {
		if e.kind == kind && !e.at.Before(since) && (who == "" || e.who == who) && (subject == "" || e.subject == subject) {
			found = append(found, e)
		}
	}
	slices.SortStableFunc(found, func(a, b sighting) int { return a.at.Compare(b.at) })
	return found
}

func (f *eventFile) all(kind, subject string) []sighting {
	return f.find(time.Time{}, "", kind, subject)
}

func (f *eventFile) readNew() {
	for {
		text, err := f.reader.ReadString('\n')
		if f.partial += text; err == io.EOF {
			return
		}
		must(f.t, err)
		var e sighting
		var at int64
		_, err = fmt.Sscanf(f.partial, "%d %s %s %q %d", &at, &e.who, &e.kind, &e.subject, &e.number)
		must(f.t, err)
		e.at, f.partial = time.Unix(0, at), ""
		if f.seen = append(f.seen, e); e.kind == "failed" {
			f.t.Error(e)
		}
	}
}

// checkOneHolder fails if a process believed that it held a lock after another had begun to. It
// judges by the clock of the machine, and uses tokens only to tell the holds apart.
func (f *eventFile) checkOneHolder() {
	last := map[string]sighting{}
	for _, e := range f.all("holds", "") {
		before := last[e.subject]
		if e.number < before.number || e.number == before.number && e.who != before.who {
			f.t.Errorf("two holders, or a falling token:\n%v\n%v", before, e)
			return
		}
		last[e.subject] = e
	}
}

// checkTokensRise fails if a probe got a lower token than any grant that was known before it asked.
func (f *eventFile) checkTokensRise() {
	known := append(f.all("granted", ""), f.all("holds", "")...)
	for _, probe := range f.all("asked", "") {
		for _, e := range known {
			if e.at.Before(probe.at) && e.number >= probe.number {
				f.t.Errorf("a token has fallen:\n%v\n%v", e, probe)
				return
			}
		}
	}
}

// story is the events without the repeated ones, for the report of a failure.
func (f *eventFile) story() string {
	var text strings.Builder
	token := map[string]int64{}
	for _, e := range f.seen {
		if e.kind == "holds" {
			if e.subject == "busy" || token[e.subject] == e.number {
				continue
			}
			token[e.subject] = e.number
		}
		fmt.Fprintln(&text, e)
	}
	return text.String()
}
