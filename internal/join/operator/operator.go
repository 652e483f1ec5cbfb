package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

const (
	retryPause = 200 * time.Millisecond
	// answerLimit is how long an instance may take for a dial, or to say how it is.
	answerLimit = 5 * time.Second
	// electionLimit is how long instances that have just restarted may take to find their leader.
	electionLimit = 5 * time.Second
)

// Operator is the side of a command that talks to the instances at their peer ports.
type Operator struct {
	Transport raftlock.Transport
	// Addresses are the endpoints, and Lookup is that of their Survey.
	Addresses []string
	Lookup    func(ctx context.Context, host string) ([]string, error)
	// Waits, unless it is nil, hears once why a question has failed for some seconds.
	Waits func(why error)
}

// NamedDialer is a transport that can check a certificate against another host than it dials.
type NamedDialer interface {
	DialAs(ctx context.Context, addr, endpoint string) (raftlock.PeerStream, error)
}

// heard is what an instance has said about itself.
type heard = Reply[*protocol.Message]

// finalError is an error that asking again would not mend.
type finalError struct{ error }

// round is one try of a command. All that have answered are in all, which is never empty.
type round struct {
	all    []heard
	number int
}

// choose returns an instance of the best rank, the lower the better. Later rounds take the others in turn.
func (r round) choose(rank func(*protocol.Message) int) heard {
	all := slices.Clone(r.all)
	slices.SortStableFunc(all, func(a, b heard) int { return rank(a.Answer) - rank(b.Answer) })
	return all[r.number%len(all)]
}

// retry hears all instances and then lets act decide, until that succeeds or returns a finalError.
// enough is that of the Survey. When ctx ends, it prefers an instance's explanation to a failed dial.
func (o Operator) retry(ctx context.Context, enough func(*protocol.Message) bool, act func(round) error) error {
	var explained, unreached error
	survey := Survey[*protocol.Message]{Endpoints: o.Addresses, Lookup: o.Lookup, Ask: o.greet, Enough: enough}
	begun, tell := time.Now(), o.Waits
	for number := 0; ctx.Err() == nil; {
		if why := cmp.Or(explained, unreached); tell != nil && why != nil && time.Since(begun) > electionLimit {
			tell(why)
			tell = nil
		}
		all, failed := survey.Run(ctx)
		why, err := &unreached, unanswered(failed)
		if len(all) > 0 {
			why, err = &explained, act(round{all, number})
			number++
		}
		if final, ok := errors.AsType[finalError](err); ok || err == nil {
			return final.error
		}
		if ctx.Err() == nil || *why == nil {
			*why = withSilent(ctx, err, all, failed)
		}
		clock.Clock{}.Sleep(ctx, retryPause/2+rand.N(retryPause)) // two commands must not keep step
	}
	return fmt.Errorf("%w: %w", cmp.Or(explained, unreached, errors.New("no answer")), ctx.Err())
}

// withSilent names those that have failed, if the time has run out at an instance that had answered.
// That instance probably waits for them, and must not get the blame.
func withSilent(ctx context.Context, err error, answered, failed []heard) error {
	if ctx.Err() == nil || len(answered) == 0 || len(failed) == 0 {
		return err
	}
	return fmt.Errorf("%v; then timed out: %w", unanswered(failed), err)
}

func unanswered(failed []heard) error {
	var answers []census.Answer
	for _, r := range failed {
		answers = append(answers, census.Answer{Address: r.Address, Err: r.Err})
	}
	return cmp.Or(census.Unanswered(answers), errors.New("there is no endpoint"))
}

// greet asks an instance how it is.
func (o Operator) greet(ctx context.Context, t Target) (*protocol.Message, error) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	c, err := o.dial(ctx, t)
	if err != nil {
		return nil, err
	}
	defer func() { _ = c.Close() }() // the answer is here, or the error that matters
	return c.Exchange(ctx, &protocol.Message{})
}

func (o Operator) dial(ctx context.Context, t Target) (_ *protocol.Conversation, err error) {
	ctx, cancel := context.WithTimeout(ctx, answerLimit)
	defer cancel()
	c := new(protocol.Conversation)
	if named, ok := o.Transport.(NamedDialer); ok {
		c.PeerStream, err = named.DialAs(ctx, t.Address, t.Endpoint)
	} else {
		c.PeerStream, err = o.Transport.Dial(ctx, t.Address)
	}
	return c, err
}

// talk has a conversation with one instance. An error that is not final gets its address.
func (o Operator) talk(ctx context.Context, t Target, with func(*protocol.Conversation) error) error {
	c, err := o.dial(ctx, t)
	if err == nil {
		err = with(c)
		_ = c.Close() // the answer is here, or the error that matters
	}
	if err != nil {
		return fmt.Errorf("%s: %w", t.Address, err)
	}
	return nil
}

// awaitCluster waits until an instance is ready, and hears a leader.
func (o Operator) awaitCluster(ctx context.Context, meanwhile string) error {
	serves := func(m *protocol.Message) bool { return m.Ready && m.Leader != "" }
	return o.retry(ctx, serves, func(r round) error {
		if slices.ContainsFunc(r.all, func(h heard) bool { return serves(h.Answer) }) {
			return nil
		}
		return errors.New(meanwhile)
	})
}

// hasSeat reports whether an instance runs a node, or a recovery has stopped that.
func hasSeat(m *protocol.Message) bool { return m.From.Node != 0 || m.From.Blocked }

// rankOf is the number of the first condition that holds.
func rankOf(conditions ...bool) int { return slices.Index(append(conditions, true), true) }
