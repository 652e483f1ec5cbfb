package observe_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

func TestBurstOfExpiriesLeavesOtherEvents(t *testing.T) {
	r, now := newRecorder(), time.Now()
	r.Remember(&pb.Event{Kind: pb.Event_FORCED_RELEASE})
	r.Remember(&pb.Event{Kind: 99})
	for i := range 5000 {
		handOver(r, now, fmt.Sprint(i), "web", time.Second, fsm.Expired)
	}
	if events := r.History().Events; len(events) != 201 || events[0].LockId != "4999" || events[200].Kind != pb.Event_FORCED_RELEASE {
		t.Errorf("%d events, from %v to %v", len(events), events[0], events[len(events)-1])
	}
}

func TestExplanationLeavesAPublishedEventAlone(t *testing.T) {
	r, sent := newRecorder(), &pb.Event{Kind: pb.Event_EXPIRY, Holder: "web", Token: 7}
	r.Remember(sent)
	r.ExplainLoss(&pb.Loss{Holder: "web", Token: 7})
	if kept := r.History().Events[0]; sent.Reason != "" || kept.Reason == "" {
		t.Errorf("the other members get %v, and the history has %v", sent, kept)
	}
}

func TestOnlyItsHolderExplainsAnExpiry(t *testing.T) {
	r := newRecorder()
	r.ExplainLoss(&pb.Loss{Holder: "before"})
	for _, holder := range []string{"never", "before", "after"} {
		handOver(r, time.Now(), "a", holder, time.Second, fsm.Expired)
	}
	r.ExplainLoss(&pb.Loss{Holder: "after"})
	r.ExplainLoss(&pb.Loss{Holder: "never", Token: 7})
	var explained []string
	for _, e := range r.History().Events {
		if strings.Contains(e.Reason, "could not reach") {
			explained = append(explained, e.Holder)
		}
	}
	if fmt.Sprint(explained) != "[after before]" {
		t.Errorf("the expiries of %v have a reason", explained)
	}
}
