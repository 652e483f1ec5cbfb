package testcluster

import (
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// stallCheck is the real time between two looks for a bubble that hangs.
const stallCheck = 2 * time.Second

// runBubble is synctest.Test with explanations for leaked goroutines, and for a hang.
func runBubble(t *testing.T, test func(*testing.T)) {
	var name atomic.Value
	name.Store("")
	inside := func() []bubbled { return goroutinesOf(name.Load().(string)) }

	var watchdog sync.WaitGroup
	done := make(chan struct{})
	watchdog.Go(func() { watchForStall(t.Name(), inside, done) })
	defer watchdog.Wait()
	defer close(done)

	defer func() {
		switch r := recover(); {
		case r == nil:
		case strings.HasPrefix(fmt.Sprint(r), "deadlock:"):
			t.Errorf("testcluster: these goroutines never end:\n%s", stacks(inside()))
		default:
			panic(r)
		}
	}()
	synctest.Test(t, func(t *testing.T) {
		name.Store(ownBubble())
		test(t)
	})
}

// watchForStall panics if the same goroutines keep virtual time from passing at three looks in
// a row. Nothing else can end such a test, and the timeout of go test would not say why it hangs.
func watchForStall(test string, inside func() []bubbled, done <-chan struct{}) {
	var last [2]string
	for {
		select {
		case <-done:
			return
		case <-time.After(stallCheck):
		}
		now := stacks(stalledByMutex(inside()))
		if now != "" && last == [2]string{now, now} {
			panic(fmt.Sprintf("testcluster: %s hangs, because virtual time stands still while a goroutine waits for a sync.Mutex. "+
				"Hold no mutex during Step, a lock call or a sleep: use a channel with one slot there.\n\n%s", test, now))
		}
		last = [2]string{last[1], now}
	}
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

// header is what a goroutine of a bubble starts with when it is printed.
var header = regexp.MustCompile(`^goroutine \d+ \[(.*), (synctest bubble \d+)(?:, [^]]*)?\]:`)

// ownBubble returns the name of the caller's bubble, or "".
func ownBubble() string {
	text := make([]byte, 256)
	if m := header.FindSubmatch(text[:runtime.Stack(text, false)]); m != nil {
		return string(m[2])
	}
	return ""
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
		texts = append(texts, g.text)
	}
	return strings.Join(texts, "\n\n")
}
