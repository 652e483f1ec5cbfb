package observe

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

const (
	minutes       = 60
	minuteLong    = int64(time.Minute / time.Microsecond)
	openLocks     = 512 // that the current minute tracks
	closedLocks   = 32  // that a past minute keeps
	listedLocks   = 100 // in an answer
	recentMinutes = 11  // of pb.Contention.RecentWaits
)

// contention has the locks with the longest waits in each minute of the last hour. All times are the
// leaders' wall clocks in µs, as the log has them, so all members count alike.
//
// A minute finds its heavy hitters by a batched form of the Space-Saving algorithm. Its sums are exact up
// to openLocks names, and lower bounds beyond that.
type contention struct {
	ring    [minutes]minute
	current *minute
}

type minute struct {
	number int64 // since 1970
	locks  map[string]*tally
	floor  int64 // no lock that was dropped had a longer total wait
}

type tally struct {
	lock, holder                string
	waits, timedOut, cancelled  int64
	total, longest, longestHold int64
	lastWait                    int64 // when it ended
	floor                       int64 // of its minute, when it was added
}

func (c *contention) note(now int64, out *fsm.Outcome) {
	for i := range out.Waits {
		if w := &out.Waits[i]; !fsm.ExpectsStandbys(w.Metadata) {
			event := &out.Events[i]
			c.tallyOf(now, event.Lock.ID).addWait(now, w.Waited, event)
		}
	}
	for i := range out.Ends {
		if end := &out.Ends[i]; end.AwaitedShare || c.waitedSince(end.Lock, now-end.Held, now) {
			c.tallyOf(now, end.Lock).addHold(end.Held, end.Owner)
		}
	}
}

func (t *tally) addWait(now, waited int64, event *fsm.Event) {
	t.waits++
	t.total, t.longest, t.lastWait = t.total+waited, max(t.longest, waited), now
	switch event.Kind {
	case fsm.Granted:
		return
	case fsm.TimedOut:
		t.timedOut++
	default:
		t.cancelled++
	}
	if event.Lock.Held() { // a hold that hangs has no end to count
		t.addHold(now-event.Lock.Acquired, event.Lock.Owner)
	}
}

func (t *tally) addHold(held int64, holder string) {
	if held > t.longestHold {
		t.longestHold, t.holder = held, holder
	}
}

func (c *contention) slot(number int64) *minute { return &c.ring[uint64(number)%minutes] }

// waitedSince reports whether a wait for a lock has ended after from.
func (c *contention) waitedSince(lock string, from, now int64) bool {
	for n := now / minuteLong; n >= max(from/minuteLong, now/minuteLong-minutes+1); n-- {
		if t := c.slot(n).locks[lock]; t != nil && t.lastWait > from {
			return true
		}
	}
	return false
}

func (c *contention) tallyOf(now int64, lock string) *tally {
	m := c.open(now / minuteLong)
	t := m.locks[lock]
	if t == nil {
		if len(m.locks) == openLocks {
			m.keep(openLocks/2, func(t *tally) int64 { return t.total + t.floor })
		}
		t = &tally{lock: lock, floor: m.floor}
		m.locks[lock] = t
	}
	return t
}

// open makes a minute the current one. It may be an earlier one, if the clock was set back.
func (c *contention) open(number int64) *minute {
	m := c.slot(number)
	if c.current != nil && c.current != m {
		c.current.keep(closedLocks, totalOf)
	}
	if m.number != number || m.locks == nil {
		*m = minute{number: number, locks: map[string]*tally{}}
	}
	c.current = m
	return m
}

func totalOf(t *tally) int64 { return t.total }

func ranked(locks map[string]*tally, score func(*tally) int64) []*tally {
	return slices.SortedFunc(maps.Values(locks), func(a, b *tally) int {
		if order := cmp.Compare(score(b), score(a)); order != 0 {
			return order
		}
		return cmp.Compare(a.lock, b.lock)
	})
}

// keep drops all but the n locks with the highest score.
func (m *minute) keep(n int, score func(*tally) int64) {
	if len(m.locks) <= n {
		return
	}
	all := ranked(m.locks, score)
	m.floor, m.locks = max(m.floor, score(all[n])), make(map[string]*tally, n)
	for _, t := range all[:n] {
		m.locks[t.lock] = t
	}
}

// top returns the most contended locks of the minutes up to now.
func (c *contention) top(now int64) (list []*pb.Contention) {
	var hour [minutes]map[string]*tally
	sums := map[string]*tally{}
	for i := range hour {
		number := now/minuteLong - minutes + 1 + int64(i)
		if m := c.slot(number); m.number == number {
			hour[i] = m.locks
		}
		for lock, t := range hour[i] {
			sums[lock] = t.plus(sums[lock])
		}
	}
	maps.DeleteFunc(sums, func(_ string, t *tally) bool { return t.waits == 0 })
	for _, sum := range ranked(sums, totalOf)[:min(len(sums), listedLocks)] {
		row, waits := sum.message(), make([]int64, minutes)
		for i, locks := range hour {
			if t := locks[sum.lock]; t != nil {
				row.WaitSeconds[i], waits[i] = float32(micros(t.total).Seconds()), t.waits-t.timedOut-t.cancelled
			}
		}
		row.RecentWaits = waits[minutes-recentMinutes:]
		list = append(list, row)
	}
	return list
}

// plus adds t to sum, which may be nil.
func (t *tally) plus(sum *tally) *tally {
	if sum == nil {
		return new(*t)
	}
	sum.waits, sum.timedOut, sum.cancelled = sum.waits+t.waits, sum.timedOut+t.timedOut, sum.cancelled+t.cancelled
	sum.total, sum.longest = sum.total+t.total, max(sum.longest, t.longest)
	sum.addHold(t.longestHold, t.holder)
	return sum
}

func (t *tally) message() *pb.Contention {
	return &pb.Contention{
		LockId: t.lock, Waits: t.waits, TimedOut: t.timedOut, Cancelled: t.cancelled,
		TotalWait: durationpb.New(micros(t.total)), LongestWait: durationpb.New(micros(t.longest)),
		LongestHold: durationpb.New(micros(t.longestHold)), LongestHolder: t.holder, WaitSeconds: make([]float32, minutes),
	}
}
