package bootstrap

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/testutil/released"
)

func TestFoundingNeedsEveryRule(t *testing.T) {
	for want, change := range map[string]func(a []census.Answer){
		"<nil>":            func([]census.Answer) {},
		"has met it":       func(a []census.Answer) { a[2].Report.KnowsCluster = true },
		"has not answered": func(a []census.Answer) { a[2].Err = io.EOF },
		"Join lists 2":     func(a []census.Answer) { a[2] = a[0] },
		"do not include":   func(a []census.Answer) { a[1].Report.ID = 9 },
		"same name":        func(a []census.Answer) { a[2].Report.Name = "1" },
		"copies":           func(a []census.Answer) { a[2].Report.ID = 1 },
		"both advertise":   func(a []census.Answer) { a[2].Report.Address = "1" },
		"same instances":   func(a []census.Answer) { a[2].Report.Promise = "other" },
	} {
		var answers []census.Answer
		for id := uint64(1); id <= 3; id++ {
			answers = append(answers, census.Answer{Report: census.Report{ID: id, Name: fmt.Sprint(id), Address: fmt.Sprint(id), AutoPause: time.Duration(id)}})
		}
		for i := range answers {
			answers[i].Report.Promise = Decide(2, 0, answers).Promise
		}
		change(answers)
		if v := Decide(2, 0, answers); !strings.Contains(fmt.Sprint(v.Obstacle), want) || v.Obstacle == nil && (v.Founder.ID != 1 || v.AutoPause != 3) {
			t.Errorf("%+v, want %q", v, want)
		}
	}
}

func TestPromiseCoversTheSetOfInstances(t *testing.T) {
	promise := func(ids ...uint64) string {
		var answers []census.Answer
		for _, id := range ids {
			answers = append(answers, census.Answer{Report: census.Report{ID: id, Name: fmt.Sprint(id), Address: fmt.Sprint(id)}})
		}
		return Decide(1, 0, answers).Promise
	}
	if promise(1, 2, 3) != promise(3, 1, 2) {
		t.Error("the order of the answers changes the promise")
	}
	if promise(1, 2, 3) == promise(1, 2, 4) {
		t.Error("two sets of one size have the same promise")
	}
}

// Instances of two releases must make the same promise, and choose the same founder.
func TestReleasedPromiseFoundsACluster(t *testing.T) {
	released.Each(t, "founding.json", func(t *testing.T, file string) {
		var sample struct {
			Reports []census.Report `json:"reports"`
			Founder string          `json:"founder"`
		}
		released.RoundTrip(t, file, &sample)
		var answers []census.Answer
		for _, r := range sample.Reports {
			answers = append(answers, census.Answer{Report: r})
		}
		self := sample.Reports[0]
		if v := Decide(self.ID, 0, answers); v.Obstacle != nil || v.Promise != self.Promise || v.Founder.Name != sample.Founder {
			t.Errorf("%+v, want the promise %s and the founder %s", v, self.Promise, sample.Founder)
		}
	})
}

func TestObstacleNamesEachKindOfFailureOnce(t *testing.T) {
	got := Decide(1, 0, []census.Answer{
		{Address: "a:1", Err: errors.New("read c:71->a:1: reset")}, {Address: "b:1", Err: errors.New("read c:82->b:1: reset")},
		{Address: "c:1"}, {Address: "d:1", Err: errors.New("wrong secret")},
	}).Obstacle
	if want := "a:1 has not answered: read c:71->a:1: reset; d:1 has not answered: wrong secret"; fmt.Sprint(got) != want {
		t.Errorf("%v, want %q", got, want)
	}
}
