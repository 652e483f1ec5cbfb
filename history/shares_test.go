package history

import (
	"bytes"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// at makes an operation on lock "l" that is called at a second, and succeeds 1 ms later.
func at(second int, op Op) Op {
	op.Lock, op.Outcome, op.From = "l", OK, time.Duration(second)*time.Second
	op.To = op.From + time.Millisecond
	return op
}

func holderOf(token int64) string { return fmt.Sprint("c", token) }

// takes is a grant for a minute.
func takes(second int, token, floor int64, weight, limit int32) Op {
	op := Op{Call: Acquire, ClientID: holderOf(token), RequestID: "r", TTL: time.Minute, Token: token, Weight: weight, Limit: limit}
	op.Expires = time.Duration(second)*time.Second + time.Minute
	op.setFloor(floor)
	return at(second, op)
}

func renews(second int, token, floor int64) Op {
	op := Op{Call: Renew, ClientID: holderOf(token), TTL: time.Minute, Token: token}
	op.setFloor(floor)
	return at(second, op)
}

func releases(second int, token int64) Op {
	return at(second, Op{Call: Release, ClientID: holderOf(token), Token: token, Promoted: true})
}

func writes(second int, token, floor int64) Op {
	op := Op{Call: Write, Token: token}
	op.setFloor(floor)
	return at(second, op)
}

// sees is a look that shows these holders, each with one of three permits.
func sees(second int, tokens ...int64) Op {
	s := Sight{Lock: "l", Owner: holderOf(tokens[0]), Held: true, Token: tokens[0]}
	for _, token := range tokens {
		s.Holders = append(s.Holders, Holder{Owner: holderOf(token), Token: token, Weight: 1, Limit: 3})
	}
	return at(second, Op{Call: Look, Seen: []Sight{s}})
}

func with(op Op, change func(*Op)) Op {
	change(&op)
	return op
}

// Each history begins with the shares 5 and 6 of three permits. It is correct up to
// its last operation. That one breaks the rule, or none if there is no rule.
func TestRulesForShares(t *testing.T) {
	for name, c := range map[string]struct {
		rule Rule
		ops  []Op
	}{
		"the third permit":            {"", []Op{takes(3, 7, 5, 1, 3), renews(4, 5, 5), renews(5, 6, 5), sees(6, 5, 6, 7)}},
		"a permit that was released":  {"", []Op{takes(3, 7, 5, 1, 3), releases(4, 6), takes(5, 8, 5, 1, 3), renews(6, 5, 5)}},
		"permits that have expired":   {"", []Op{takes(70, 7, 7, 0, 0)}},
		"writes of both holders":      {"", []Op{writes(3, 6, 5), writes(4, 5, 5)}},
		"a look at the second holder": {"", []Op{at(3, Op{Call: Look, Token: 6, Seen: []Sight{{Lock: "l", Held: true, Token: 6}}}), renews(4, 5, 5)}},
		"a stranger's release of the second": {"", []Op{with(releases(3, 6), func(o *Op) {
			o.ClientID, o.Outcome, o.Code, o.Promoted = "z", Refused, "NOT_LOCK_OWNER", false
			o.Seen = []Sight{{Lock: "l", Held: true, Token: 6}}
		}), renews(4, 5, 5)}},
		"a repeat with another weight": {"", []Op{
			takes(3, 7, 5, 1, 3), takes(4, 7, 5, 2, 3), releases(5, 6), takes(6, 8, 5, 1, 3),
		}},

		"a fourth permit":           {MutualExclusion, []Op{takes(3, 7, 5, 1, 3), takes(4, 8, 5, 1, 9)}},
		"too much weight":           {MutualExclusion, []Op{takes(3, 7, 5, 2, 3)}},
		"a smaller limit":           {MutualExclusion, []Op{takes(3, 7, 5, 1, 2)}},
		"a writer beside readers":   {MutualExclusion, []Op{takes(3, 7, 5, 0, 0)}},
		"a reader beside a writer":  {MutualExclusion, []Op{takes(70, 7, 7, 0, 0), takes(71, 8, 7, 1, 3)}},
		"a look with four holders":  {MutualExclusion, []Op{takes(3, 7, 5, 1, 3), sees(4, 5, 6, 7, 8)}},
		"two shares of one request": {OneToken, []Op{with(takes(3, 7, 5, 1, 3), func(o *Op) { o.ClientID = holderOf(6) })}},
		"a floor above a holder":    {NotEarly, []Op{renews(3, 6, 6)}},
		"a look that misses one":    {NotEarly, []Op{sees(3, 6)}},
		"free beside a holder":      {NotEarly, []Op{releases(3, 5), at(4, Op{Call: Look, Seen: []Sight{{Lock: "l", Token: 5}}})}},
		"a write below the floor":   {NoStaleToken, []Op{writes(3, 6, 5), writes(4, 4, 4)}},
		"a renewal of what is over": {NoStaleToken, []Op{releases(3, 6), renews(4, 6, 5)}},
		"a look below the floor":    {NoStaleRead, []Op{renews(50, 6, 5), renews(70, 6, 6), sees(71, 5)}},
		"a later, smaller token":    {GrowingTokens, []Op{releases(3, 6), takes(4, 9, 5, 1, 3), takes(5, 8, 5, 1, 3)}},
	} {
		t.Run(name, func(t *testing.T) {
			h := &History{Ops: append([]Op{takes(1, 5, 5, 1, 3), takes(2, 6, 5, 1, 3)}, c.ops...)}
			report := h.Check(Bounds{})
			if c.rule == "" {
				if report.Err() != nil || report.Thin() {
					t.Fatalf("thin: %v, %v", report.Thin(), report.Err())
				}
				return
			}
			if got := slices.Collect(maps.Keys(report.Broken)); !slices.Equal(got, []Rule{c.rule}) {
				t.Errorf("broken: %v, want %q: %v", got, c.rule, report.Err())
			}
			h.Ops = h.Ops[:len(h.Ops)-1]
			if err := h.Check(Bounds{}).Err(); err != nil {
				t.Errorf("without the last operation: %v", err)
			}
		})
	}
}

// A share that does not wait may pass a waiting writer only with a higher priority.
func TestShareThatPassesTheQueue(t *testing.T) {
	for priority, broken := range map[int32]int{0: 1, 1: 0} {
		writer := with(takes(2, 7, 7, 0, 0), func(o *Op) { o.Wait, o.To = true, 7*time.Second })
		look := with(sees(3, 5), func(o *Op) { o.Seen[0].Queue = []Place{{ClientID: writer.ClientID}} })
		reader := with(takes(4, 6, 5, 1, 3), func(o *Op) { o.Priority = priority })
		h := &History{Ops: []Op{takes(1, 5, 5, 1, 3), writer, look, reader, releases(5, 5), releases(6, 6)}}
		if report := h.Check(Bounds{Keeps: time.Hour}); report.Broken[QueueOrder] != broken || len(report.Violations) != broken {
			t.Errorf("priority %d: %d violations, want %d: %v", priority, len(report.Violations), broken, report.Err())
		}
	}
}

func TestEveryHistoryIsWrittenInVersionTwo(t *testing.T) {
	for _, op := range []Op{takes(1, 5, 5, 0, 0), writes(1, 5, 5), takes(1, 5, 5, 1, 3), writes(1, 6, 5), sees(1, 5), at(1, Op{Call: Look, Token: 6})} {
		h := &History{Ops: []Op{op}}
		var text bytes.Buffer
		if _, err := h.WriteTo(&text); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(text.String(), `"version":2`) {
			t.Errorf("want version 2:\n%s", &text)
		}
		if back, err := Read(&text); err != nil || !reflect.DeepEqual(back, h) {
			t.Errorf("read back: %+v, %v", back, err)
		}
	}
}
