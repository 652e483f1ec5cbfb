package instance

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

// link is the stream for questions to one address. It stays open between them.
type link struct {
	busy  chan struct{} // has a token during a question, which owns the fields below users
	users int           // belongs to Instance.mu

	stream *protocol.Conversation // nil after a failure
	err    error                  // of the last question
	usedAt time.Time
}

func (in *Instance) useLink(addr string) (_ *link, done func()) {
	in.mu.Lock()
	defer in.mu.Unlock()
	l := in.mu.links[addr]
	if l == nil {
		l = &link{busy: make(chan struct{}, 1)}
		in.mu.links[addr] = l
	}
	l.users++
	return l, func() {
		in.mu.Lock()
		defer in.mu.Unlock()
		l.users--
	}
}

// closeIdleLinks closes the streams that the other side is about to close.
func (in *Instance) closeIdleLinks() {
	var idle []*link
	in.mu.Lock()
	for addr, l := range in.mu.links {
		if l.users == 0 && time.Since(l.usedAt) > 2*in.reportTimeout()-in.interval {
			idle = append(idle, l)
			delete(in.mu.links, addr)
		}
	}
	in.mu.Unlock()
	for _, l := range idle {
		l.close()
	}
}

func (l *link) close() {
	if l.stream != nil {
		_ = l.stream.Close() // nothing is under way
		l.stream = nil
	}
}

// ask exchanges reports with an address.
func (in *Instance) ask(ctx context.Context, addr string) census.Answer {
	answer := census.Answer{Address: addr}
	m, err := in.askOverLink(ctx, addr)
	if answer.Err = err; err == nil {
		answer.Report = *m.From
	}
	if ctx.Err() == nil {
		in.noteAnswer(answer)
	}
	return answer
}

func (in *Instance) askOverLink(ctx context.Context, addr string) (answer *protocol.Message, err error) {
	l, done := in.useLink(addr)
	defer done()
	begun := time.Now()
	select {
	case l.busy <- struct{}{}:
		defer func() { <-l.busy }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if l.err != nil && l.usedAt.After(begun) { // two questions must not wait for a silent address in turn
		return nil, l.err
	}
	if l.stream != nil {
		if answer, err = in.talk(ctx, l.stream, in.message()); err != nil {
			l.close() // the other instance may have restarted
		}
	}
	if l.stream == nil && !errors.Is(err, context.DeadlineExceeded) {
		l.stream, answer, err = in.dial(ctx, addr, in.message())
	}
	if l.usedAt, l.err = time.Now(), err; ctx.Err() != nil {
		l.err = nil // it says nothing about the address
	}
	return answer, err
}

// dial opens a stream with a first question. After a success, the caller closes the stream.
func (in *Instance) dial(ctx context.Context, addr string, question *protocol.Message) (*protocol.Conversation, *protocol.Message, error) {
	dialing, cancel := context.WithTimeout(ctx, in.reportTimeout())
	defer cancel()
	s, err := in.cfg.Transport.Dial(dialing, addr)
	if err != nil {
		return nil, nil, err
	}
	question.From = in.message().From // it may have begun to close during the dial
	c := &protocol.Conversation{PeerStream: s}
	answer, err := in.talk(ctx, c, question)
	if err != nil {
		_ = s.Close() // err is what matters
		return nil, nil, err
	}
	return c, answer, nil
}

func (in *Instance) talk(ctx context.Context, c *protocol.Conversation, question *protocol.Message) (*protocol.Message, error) {
	limit := in.reportTimeout()
	if question.Init != nil {
		limit *= 10 // the founder asks all others, and writes
	}
	if question.Step != nil {
		limit = stepLimit(question.Step, limit)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	answer, err := c.Exchange(ctx, question)
	if err != nil {
		return nil, err
	}
	err = in.hear(c.PeerStream, answer, true)
	hasBegunAGeneration := question.Step != nil && question.Step.Kind == protocol.StepInstall
	if hasBegunAGeneration && errors.Is(err, census.ErrOtherGeneration) {
		err = nil
	}
	return answer, err
}

// survey asks all addresses at once. If one answer is enough, the other questions fail.
func (in *Instance) survey(ctx context.Context, addrs []string, enough func(census.Report) bool) []census.Answer {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	addrs = slices.Compact(slices.Sorted(slices.Values(addrs)))
	answers := make([]census.Answer, len(addrs))
	var all sync.WaitGroup
	for i, addr := range addrs {
		all.Go(func() {
			if answers[i] = in.ask(ctx, addr); answers[i].Err == nil && enough(answers[i].Report) {
				cancel()
			}
		})
	}
	all.Wait()
	return answers
}
