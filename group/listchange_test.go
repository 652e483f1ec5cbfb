package group

import (
	"testing"
	"time"
)

// listeners starts an instance for each ID, and returns their channels of WithItems.
func (f *fixture) listeners(ids, items []string, placement Option) (lists []chan []string) {
	for i, id := range ids {
		lists = append(lists, make(chan []string))
		f.spread(f.Client(), id, items, placement, WithItems(lists[i]))
	}
	return lists
}

func sendInTurn(lists []chan []string, items []string, gap time.Duration) {
	for _, list := range lists {
		list <- items
		time.Sleep(gap)
	}
}

func TestLateFirstListIsSpread(t *testing.T) {
	for _, gap := range []time.Duration{100 * time.Millisecond, 2 * time.Second} {
		eachPlacement(t, func(f *fixture, placement Option) {
			ids := numbered("i", 6)
			lists := f.listeners(ids, nil, placement)
			time.Sleep(coldWait + time.Second)
			sendInTurn(lists, sixty[:24], gap)
			f.running(coldWait, 24, ids...)
			f.wantPeak(8)
		})
	}
}

func TestListOfOneInstanceRunsWholeAfterAWhile(t *testing.T) {
	eachPlacement(t, func(f *fixture, placement Option) {
		ids := numbered("i", 4)
		lists := f.listeners(ids, sixty[:4], placement)
		f.running(coldWait+time.Second, 4, ids...)
		lists[0] <- sixty[4:12]
		f.running(listWait+time.Second, 12, ids...)
	})
}

func TestRemovingItemsMovesFewOthers(t *testing.T) {
	inCluster(t, func(f *fixture) {
		ids := numbered("i", 6)
		lists := f.listeners(ids, sixty[:30], sticky)
		time.Sleep(stickyDelay + time.Second)
		if n := f.startsDuring(func() { sendInTurn(lists, sixty[:24], 2*time.Second) }); n > 5 {
			f.Errorf("%d starts", n)
		}
		f.even(0, 24, ids...)
	})
}
