package testcluster

import (
	"context"
	"fmt"
	"net"
	"reflect"
	"regexp"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

const (
	// stallCheck is the real time between two looks for a bubble that hangs.
	stallCheck = 2 * time.Second
	// Virtual time may stand still for runLooks during Run, and for setupLooks in the test's own
	// code, which may start a database.
	runLooks, setupLooks = 15, 90
)

// pulse shows a bubble's time to the watchdog outside.
type pulse struct {
	now     atomic.Int64
	running atomic.Bool // during Run
	ended   sync.Map    // its keys are the labels of the processes that may leave goroutines behind
	refused *refusals
}

func (p *pulse) beat() { p.now.Store(time.Now().UnixNano()) }

// runBubble is synctest.Test with explanations for leaked goroutines, and for a hang.
func runBubble(t *testing.T, pulse *pulse, interval time.Duration, test func(*testing.T)) (passed bool) {
	var name atomic.Value
	name.Store("")
	var failed atomic.Bool
	failed.Store(true) // until the test has ended
	inside := func() []bubbled { return goroutinesOf(name.Load().(string)) }

	var watchdog sync.WaitGroup
	done := make(chan struct{})
	watchdog.Go(func() { watchForStall(t.Name(), inside, pulse, interval, done) })
	defer watchdog.Wait()
	defer close(done)

	defer func() {
		switch r := recover(); {
		case r == nil:
		case strings.HasPrefix(fmt.Sprint(r), "deadlock:"):
			all := inside()
			leaked := slices.DeleteFunc(pulse.withoutEnded(slices.Clone(all)), bubbled.isUnstoppable)
			if len(leaked) > 0 || len(all) == 0 {
				t.Errorf("testcluster: these goroutines never end:\n%s", stacks(leaked))
			} else {
				passed = !failed.Load()
			}
		default:
			panic(r)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		name.Store(ownBubble())
		t.Cleanup(func() { failed.Store(t.Failed()) })
		test(t)
	})
	return true
}

// prepareResolver is called outside of a bubble. Package net makes global channels at its first
// lookup. If they belonged to one bubble, a lookup in the next would crash the program.
func prepareResolver(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, _ = net.DefaultResolver.LookupHost(ctx, "localhost")
}

// watchForStall panics if virtual time stands still. If the same goroutines wait for a mutex, three looks
// are enough. Nothing else can end such a test, and the timeout of go test would not say why it hangs.
func watchForStall(test string, inside func() []bubbled, pulse *pulse, interval time.Duration, done <-chan struct{}) {
	var last [2]string
	var lastBeat int64
	for looks := 1; ; looks++ {
		select {
		case <-done:
			return
		case <-time.After(interval):
		}
		running := pulse.running.Load() // before the beat, or a slow setup would count against Run
		if beat := pulse.now.Load(); beat != lastBeat {
			lastBeat, looks = beat, 0
		}
		all := inside()
		waiting := stalledByMutex(all)
		now := stacks(waiting)
		if now != "" && last == [2]string{now, now} {
			panic(fmt.Sprintf("testcluster: %s hangs, because virtual time stands still while %s.\n%v\n%s", test, causeOfMutexWait(waiting), pulse.refused, now))
		}
		last = [2]string{last[1], now}
		if looks >= setupLooks || looks >= runLooks && running {
			all = slices.DeleteFunc(all, func(g bubbled) bool { return strings.Contains(g.state, "(durable)") })
			panic(fmt.Sprintf("testcluster: %s hangs, because virtual time stands still while %s.\n%v\n%s", test, causeOfStall(all), pulse.refused, stacks(all)))
		}
	}
}

func matcher(all []bubbled) func(pattern string) bool {
	return func(pattern string) bool {
		return slices.ContainsFunc(all, func(g bubbled) bool { return regexp.MustCompile(pattern).MatchString(g.text) })
	}
}

// causeOfMutexWait looks at the caller of the mutex, which may be hidden in the standard library.
func causeOfMutexWait(waiting []bubbled) string {
	const lockedBy = `\A.*\n((internal/)?sync\.(runtime_|\(\*(RW)?Mutex\)).*\n.*\n)+`
	if matcher(waiting)(lockedBy + `sync\.\(\*Once\)`) {
		return "a goroutine waits for a sync.Once, sync.OnceFunc or sync.OnceValue, whose function is in a step, a lock call or a sleep. " +
			"Their mutex cannot work in virtual time: call the function before you start the goroutines that share it, or use a channel with one slot"
	}
	return "a goroutine waits for a sync.Mutex. Hold no mutex during Step, a SQL statement, a lock call or a sleep: use a channel with one slot there. " +
		"Use a sql.Tx from one goroutine at a time"
}

func causeOfStall(awake []bubbled) string {
	some := matcher(awake)
	switch {
	case some(regexp.QuoteMeta(reflect.TypeFor[sqldriver.Pool]().PkgPath())):
		return "a SQL call is blocked in the database. Commit or roll back open transactions on any pool from sql.Open, or open the test's pool with Scenario.OpenDB"
	case some(`\[(IO wait|syscall)`):
		return "a goroutine waits for a real socket, pipe or system call. Use Process.OpenDB, Process.DialPostgreSQL for pgxpool, Process.Listener and Process.Dial. " +
			"For the test's own statements, use Scenario.OpenDB or Scenario.DialPostgreSQL"
	case some(`\[runn`):
		return "a goroutine runs without ever waiting. Let its loop sleep, and end it with its context"
	}
	return "a goroutine waits for something outside of the test. Create channels, clients and pools inside the function passed to Explore"
}

// stalledByMutex returns the goroutines that wait for a mutex, if all others wait for the bubble.
func stalledByMutex(all []bubbled) (waiting []bubbled) {
	for _, g := range all {
		switch {
		case strings.Contains(g.state, "Mutex."):
			waiting = append(waiting, g)
		case !strings.Contains(g.state, "(durable)"):
			return nil
		}
	}
	return waiting
}

// bubbled is a goroutine of a synctest bubble, as package runtime prints it.
type bubbled struct {
	state string // what it waits for
	text  string // the whole print
}

// isUnstoppable reports whether a library has started g, and offers no way to end it. GORM does
// that for the cache of PrepareStmt.
func (g bubbled) isUnstoppable() bool {
	return strings.Contains(g.text, "\ncreated by gorm.io/gorm/internal/lru.NewLRU")
}

// header is what a goroutine of a bubble starts with when it is printed. Its profiler labels may follow.
var header = regexp.MustCompile(`^goroutine \d+ \[(.*?), (synctest bubble \d+)`)

// ownBubble returns the name of the caller's bubble, or "".
func ownBubble() string {
	text := make([]byte, 256)
	if m := header.FindSubmatch(text[:runtime.Stack(text, false)]); m != nil {
		return string(m[2])
	}
	return ""
}

// ownGoroutine returns the number of the caller's goroutine.
func ownGoroutine() string {
	text := make([]byte, 32)
	return strings.Fields(string(text[:runtime.Stack(text, false)]))[1]
}

// parentGoroutine returns the number of the goroutine that has started the caller's, or "".
func parentGoroutine() string {
	_, rest, _ := strings.Cut(string(debug.Stack()), " in goroutine ")
	number, _, _ := strings.Cut(rest, "\n")
	return number
}

// goroutinesOf returns the goroutines of a bubble, except those of package synctest.
func goroutinesOf(bubble string) (all []bubbled) {
	var prints []byte
	for size := 1 << 18; len(prints) == cap(prints); size *= 4 {
		prints = make([]byte, size)
		prints = prints[:runtime.Stack(prints, true)]
	}
	for text := range strings.SplitSeq(string(prints), "\n\n") {
		m := header.FindStringSubmatch(text)
		if m == nil || m[2] != bubble || strings.Contains(text, "\ntesting/synctest.") || strings.Contains(text, "\ninternal/synctest.") {
			continue
		}
		all = append(all, bubbled{state: m[1], text: text})
	}
	return all
}

// stacks prints the first few goroutines.
func stacks(all []bubbled) string {
	var texts []string
	for _, g := range all[:min(len(all), 5)] {
		texts = append(texts, g.abridged())
	}
	return strings.Join(texts, "\n\n")
}

// abridged keeps the innermost and outermost frames, and the first few of the service.
func (g bubbled) abridged() string {
	lines := strings.Split(strings.TrimSpace(g.text), "\n")
	kept := []string{lines[0]}
	for i := 1; i+1 < len(lines); i += 2 {
		file, _, _ := strings.Cut(strings.TrimSpace(lines[i+1]), ".go:")
		if i == 1 || i+4 >= len(lines) || len(kept) < 10 && inService(runtime.Frame{Function: lines[i], File: file + ".go"}) {
			kept = append(kept, lines[i], lines[i+1])
		}
	}
	return strings.Join(kept, "\n")
}
