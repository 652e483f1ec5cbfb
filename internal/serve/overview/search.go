package overview

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// maxScan is how many held locks a search reads. A member compares names only in their own case.
const maxScan = 50 * maxPage

// search is what a viewer has typed. It chooses rows, and has no say in the verdict.
type search struct {
	text    string // without outer spaces; "" finds everything
	lower   string
	pattern *regexp.Regexp // nil unless text has * or ?
}

func newSearch(text string) search {
	text = input.Printable(strings.TrimSpace(text), input.MaxID)
	s := search{text: text, lower: strings.ToLower(text)}
	if strings.ContainsAny(text, "*?") {
		wildcards := strings.NewReplacer(`\*`, ".*", `\?`, ".")
		s.pattern = regexp.MustCompile("^" + wildcards.Replace(regexp.QuoteMeta(s.lower)) + "$")
	}
	return s
}

func (s search) finds(name string) bool {
	if s.text == "" {
		return true
	}
	name = strings.ToLower(name)
	return strings.Contains(name, s.lower) || s.pattern != nil && s.pattern.MatchString(name)
}

// isFor reports whether the search is the whole name.
func (s search) isFor(name string) bool {
	return s.text != "" && strings.EqualFold(s.text, strings.TrimSpace(name))
}

// findsClient skips the random part of an ID, in which a short word occurs by chance.
func (s search) findsClient(id string) bool {
	const pastedID = 16
	if s.finds(id) {
		isPasted, findsProcess := len(s.text) >= pastedID, s.finds(diagnostics.ProcessOf(id))
		if isPasted || findsProcess {
			return true
		}
	}
	isPattern := s.pattern != nil // it must match a whole name, and the page shows the short one
	return isPattern && s.finds(diagnostics.ShortName(id))
}

// findsPast chooses the rows of the history.
func (s search) findsPast(lock, holder string) bool { return s.finds(lock) || s.findsClient(holder) }

// rank is 0 for the lock with that very name, 1 for other names, and 2 for holders. It is -1 if the search does not show the lock.
func (s search) rank(info *client.LockInfo) int {
	findsShare := func(h *client.HolderInfo) bool { return s.findsClient(h.ClientID) }
	switch {
	case s.skips(info):
		return -1
	case s.isFor(info.LockID):
		return 0
	case s.finds(info.LockID):
		return 1
	case s.findsClient(info.OwnerID), s.finds(info.Metadata[input.CallerKey]), slices.ContainsFunc(info.Holders, findsShare):
		return 2
	}
	return -1
}

// skips reports whether a lock only stores state. Those of groups can be searched for: somebody may want to release one.
func (s search) skips(info *client.LockInfo) bool {
	return jobrecord.StoresState(info) || grouprecord.IsRecord(info) && !strings.Contains(s.lower, grouprecord.Stem)
}

// scan finds held locks.
func (s search) scan(ctx context.Context, from Source) (found heldLocks, _ error) {
	var byRank [3][]*client.LockInfo
	take := func(page []*client.LockInfo) {
		found.namesakes += countNamesakes(page)
		for _, info := range page {
			if rank := s.rank(info); rank >= 0 {
				found.matching++
				if len(byRank[rank]) < maxLocks {
					byRank[rank] = append(byRank[rank], info)
				}
			}
		}
	}
	ask := client.GetLocksRequest{Filter: &client.LockFilter{OnlyHeld: true}, Limit: maxPage, Uncounted: true}
	more := true
	for read := 0; more && read < maxScan; {
		page, err := nextPage(ctx, from, &ask)
		if err != nil {
			return heldLocks{}, err
		}
		take(page.Locks)
		more, read = page.HasMore, read+len(page.Locks)
	}
	if more {
		if ask.Filter.LockIDPattern = s.text; s.pattern == nil {
			ask.Filter.LockIDPattern = "*" + s.text + "*"
		}
		page, err := nextPage(ctx, from, &ask)
		if err != nil {
			return heldLocks{}, err
		}
		take(page.Locks)
		found.note = "Beyond the first 50,000 held locks, the search finds only names in the case that you type, and counts up to 1,000."
	}
	found.first = slices.Concat(byRank[:]...)
	return found, nil
}
