package overview

import (
	"context"
	"slices"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/grouprecord"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// maxPage is how many locks a member lists at once.
const maxPage = 1000

// heldLocks are those that a search finds.
type heldLocks struct {
	first     []*client.LockInfo
	matching  int32
	namesakes int32  // ordinary locks that countRecords takes for records
	note      string // says what the search has missed
}

// readHeld leaves out the records of jobs and groups, and returns how many of those the caller can see in the whole table.
func readHeld(ctx context.Context, from Source, s search) (held heldLocks, records int32, err error) {
	if records, err = countRecords(ctx, from); err != nil {
		return held, 0, err
	}
	if s.text == "" {
		held, err = readFirstHeld(ctx, from, records)
	} else if found, failed := s.scan(ctx, from); failed != nil {
		held.note = "The search has failed: " + reason(failed)
	} else {
		held = found
	}
	return held, max(0, records-held.namesakes), err
}

func readFirstHeld(ctx context.Context, from Source, records int32) (held heldLocks, _ error) {
	ask := client.GetLocksRequest{Filter: &client.LockFilter{OnlyHeld: true}, Limit: min(maxLocks+records, maxPage)}
	more, skipped := true, int32(0)
	for more && len(held.first) < maxLocks {
		page, err := nextPage(ctx, from, &ask)
		if err != nil {
			return held, err
		}
		locks := slices.DeleteFunc(page.Locks, search{}.skips)
		held.first, skipped = append(held.first, locks...), skipped+int32(len(page.Locks)-len(locks))
		held.matching, more = page.TotalMatching, page.HasMore
	}
	held.namesakes = countNamesakes(held.first)
	if more {
		skipped = max(skipped, records-held.namesakes)
	}
	held.matching -= skipped
	return held, nil
}

// nextPage lists a page, and moves ask behind it. It asks for all holders only once it has met a shared lock.
func nextPage(ctx context.Context, from Source, ask *client.GetLocksRequest) (*client.GetLocksResult, error) {
	page, err := from.GetLocks(ctx, ask)
	if err != nil {
		return nil, err
	}
	if !ask.IncludeWaiters && slices.ContainsFunc(page.Locks, func(info *client.LockInfo) bool { return info.HolderCount > 1 }) {
		ask.IncludeWaiters = true
		return nextPage(ctx, from, ask)
	}
	if page.HasMore = page.HasMore && len(page.Locks) > 0; page.HasMore {
		ask.StartAfter = page.Locks[len(page.Locks)-1].LockID
	}
	return page, nil
}

func countNamesakes(locks []*client.LockInfo) (n int32) {
	for _, info := range locks {
		if jobrecord.JobOf(info.LockID) != "" && !jobrecord.StoresState(info) {
			n++
		}
	}
	return n
}

func countRecords(ctx context.Context, from Source) (n int32, _ error) {
	for _, filter := range []*client.LockFilter{jobrecord.Filter("*"), grouprecord.Filter("*")} {
		page, err := from.GetLocks(ctx, &client.GetLocksRequest{Filter: filter, Limit: 1})
		if err != nil {
			return 0, err
		}
		n += page.TotalMatching
	}
	return n, nil
}
