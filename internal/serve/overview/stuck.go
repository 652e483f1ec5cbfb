package overview

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/quote"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/input"
)

const releaseRisk = "A forced release does not stop the holder. It may go on working beside the next one, and then only fencing tokens protect your data."

// findings names the worst locks, and counts the others. A deadlock has its own finding.
func (all *queues) findings(now time.Time) (found []Finding) {
	stuck, long := all.unreadStuck, int32(0)
	for i := range all.worstFirst {
		switch q, hasRoom := &all.worstFirst[i], len(found) < maxNamed; {
		case q.deadlocked:
		case q.isStuck() && hasRoom:
			found = append(found, q.stuckFinding(all.jobsOf[q.OwnerID], now))
		case q.isStuck():
			stuck++
		case q.isLong() && hasRoom:
			found = append(found, q.longFinding())
		case q.isLong():
			long++
		}
	}
	const moreAdvice = "Deal with the locks above first, and the next ones take their place. This warning ends when all that are left are named."
	if stuck > 0 && all.mayBeMore {
		found = append(found, warning("Also stuck: at least %s.", count(stuck, "more lock")).advise(moreAdvice))
	} else if stuck > 0 {
		found = append(found, warning("Also stuck: %s.", count(stuck, "more lock")).advise(moreAdvice))
	}
	if long > 0 {
		found = append(found, warning("Also with a long queue: %s.", count(long, "more lock")).advise(moreAdvice))
	}
	if all.unread > 0 {
		found = append(found, warning("So many locks have waiters that this check leaves out %s.", count(all.unread, "queue")).
			advise("A stuck lock may be among them: search for it by name. This warning ends when fewer locks have waiters."))
	}
	return found
}

func (q *queue) longFinding() Finding {
	trend, cure, end := "", "split it into several locks", "the queue moves"
	switch {
	case q.grows:
		trend, end = ", and callers come faster than it moves", "the queue keeps up"
	case q.starves:
		trend, cure, end = ", and callers with a higher priority keep passing the others", "give all callers the same priority", "those waiters are served or give up"
	}
	f := warning(`The queue of "%s" has %s%s. The oldest has waited for %s.`, q.LockID, count(q.WaiterCount, "waiter"), trend, Span(q.longestWait.Seconds()))
	f.Lock = q.LockID
	return f.advise("If that lasts, hold the lock for less time, or " + cure + ". This warning ends when " + end + ".")
}

// stuckFinding is given the jobs that run with the holder's client ID.
func (q *queue) stuckFinding(jobs []string, now time.Time) Finding {
	f := warning(`%s has held "%s" for %s`, diagnostics.ShortName(q.OwnerID), q.LockID, Span(seconds(now.Sub(q.AcquiredAt))))
	if waiters := contenders(q.LockInfo); waiters > 0 {
		f.Text += ", and blocks " + count(waiters, "waiter")
	}
	f.Text += "."
	if q.gaveUp > 0 {
		f.Text += fmt.Sprintf(" In %s, %s timed out or gave up.", Span(q.blocked.Seconds()), count(int32(q.gaveUp), "caller"))
	}
	f.Lock, f.Advice = q.LockID, []string{describeHolder(q.LockInfo, jobs), describeRenewals(q.LockInfo, q.lostAt, now)}
	f.Command, f.Risk = releaseCommand(q.LockID, q.Version), releaseRisk
	needsOnlyPermits := len(q.WaitersInfo) > 0 && !slices.ContainsFunc(q.WaitersInfo, needsAll)
	if len(q.Holders) > 1 && !needsOnlyPermits {
		q.coverShares(&f, now)
	}
	if len(q.callers) > 0 {
		f.Advice = append(f.Advice, "The last callers that gave up: "+shortNames(q.callers)+".")
	}
	return f.advise("This warning ends when the lock passes on, or a minute after the last caller has given up.")
}

// coverShares extends a finding to all holders that may hang. Those that have just come are left alone.
func (q *queue) coverShares(f *Finding, now time.Time) {
	var holders, commands []string
	for _, h := range q.Holders {
		if now.Sub(h.AcquiredAt) >= longWait && len(commands) < maxClients {
			holders, commands = append(holders, h.ClientID), append(commands, releaseCommand(q.LockID, h.Version))
		}
	}
	if len(commands) == 0 {
		return
	}
	f.Command = strings.Join(commands, "; ")
	f.Advice = append(f.Advice, fmt.Sprintf("A caller that needs the whole lock waits for all holders. The command ends %d of %d shares, which are older than %v: those of %s.",
		len(commands), len(q.Holders), longWait, shortNames(holders)))
}

// shortNames names each instance once.
func shortNames(clientIDs []string) string {
	var names []string
	for _, id := range clientIDs {
		if name := diagnostics.ShortName(id); !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return strings.Join(names, ", ")
}

func describeHolder(info *client.LockInfo, jobs []string) string {
	text := "The holder has the client ID " + info.OwnerID
	if caller := info.Metadata[input.CallerKey]; caller != "" {
		text = "The holder has asked over HTTP, as " + caller
	} else if process := processOf(info.OwnerID); process != "" {
		text = "The holder is " + process
	}
	if info.Metadata[input.LeadKey] != "" {
		text += ", which runs " + describeJobs(jobs)
	}
	own := ownMetadata(info)
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(own)) {
		pairs = append(pairs, key+"="+own[key])
	}
	if pairs != nil {
		text += ", with the metadata " + strings.Join(pairs, ", ")
	}
	return text + "."
}

// describeJobs may get several, because WithClientID can give them one ID.
func describeJobs(names []string) string {
	switch len(names) {
	case 0:
		return "a scheduled job or a leader"
	case 1:
		return `the job "` + names[0] + `"`
	}
	return fmt.Sprintf(`the job "%s" and %s`, names[0], count(int32(len(names)-1), "other job"))
}

// describeRenewals relies on this: waiters do not modify a lock, and a holder renews before half of its TTL is over.
func describeRenewals(info *client.LockInfo, lostAt, now time.Time) string {
	ago, left := seconds(now.Sub(info.LastModifiedAt)), seconds(info.ExpiresAt.Sub(now))
	switch {
	case !lostAt.IsZero():
		return fmt.Sprintf("It is gone: its instance was lost at %s, and has not renewed the lock since. Its grant expires in %s.", lostAt.UTC().Format("15:04:05 MST"), Span(left))
	case info.HolderCount > 1:
		return fmt.Sprintf("It is the oldest of %d holders, and its share expires in %s unless it is renewed. If it hangs, stop it.", info.HolderCount, Span(left))
	case !info.LastModifiedAt.After(info.AcquiredAt):
		return fmt.Sprintf("It has not renewed the lock yet. Unless it does, the lock expires in %s. If it hangs, stop it.", Span(left))
	case ago <= left:
		return fmt.Sprintf("It still renews the lock, last %s ago, so the lock will not expire. If it hangs, stop it: the lock then passes on within %s.", Span(ago), Span(ago+left+0.5))
	}
	return fmt.Sprintf("It has not renewed the lock for %s, so it may be dead. The lock expires in %s.", Span(ago), Span(left))
}

// releaseCommand has the token, so it never ends a newer grant.
func releaseCommand(lock string, token int64) string {
	return quote.Command("release", fmt.Sprintf("--force --token %d --reason stuck", token), lock)
}
