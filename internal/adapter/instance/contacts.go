package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/cluster/autopilot"
	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// contact is the last message of another instance.
type contact struct {
	autopilot.Report
	leader string
	at     time.Time
}

// hear takes a question or an answer in, unless it refuses the sender.
func (in *Instance) hear(s raftlock.PeerStream, m *message) error {
	from := m.From
	switch {
	case membership.BadName(from.Name) != "" || from.Address == "" || len(from.Address) > membership.MaxAddressBytes:
		return errors.New("its name or its address is invalid")
	case in.cfg.Admits != nil && !in.cfg.Admits(from.Address):
		return fmt.Errorf("the host of %q is not listed in Join; with certificate files, list all hosts, or one DNS name that all certificates have", from.Address)
	case m.ClusterName != in.cfg.Node.ClusterName:
		return fmt.Errorf("%s is of cluster %.64q, and %s of %q", from.Name, m.ClusterName, in.Name(), in.cfg.Node.ClusterName)
	}
	if err := speaksFor(s, from.Name, from.Address); err != nil {
		return err
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	k := &in.mu.knowledge
	if from.Cluster != 0 && k.Cluster != 0 && from.Cluster != k.Cluster {
		return fmt.Errorf("%s belongs to cluster %x, and %s to %x: empty the data directory of the one that is left from an old cluster",
			from.Name, from.Cluster, k.Name, k.Cluster)
	}
	k.KnowsCluster = k.KnowsCluster || from.KnowsCluster
	if from.ID == k.ID {
		return nil
	}
	if in.mu.heard[from.ID].Report != *from {
		in.hurry()
	}
	in.mu.heard[from.ID] = contact{*from, m.Leader, time.Now()}
	if v := m.View; v != nil && cmp.Or(cmp.Compare(v.Index, k.view.Index), cmp.Compare(v.Term, k.view.Term)) >= 0 {
		if v.Index > k.view.Index {
			in.hurry()
		}
		k.view, k.viewAt, k.Cluster, k.Pause = *v, time.Now(), from.Cluster, v.Pause
	}
	return nil
}

// contacts returns the instances that were heard lately, the latest first. It forgets the others.
func (in *Instance) contacts() []contact {
	in.mu.Lock()
	defer in.mu.Unlock()
	maps.DeleteFunc(in.mu.heard, func(_ uint64, c contact) bool { return time.Since(c.at) >= in.reportTimeout })
	return slices.SortedFunc(maps.Values(in.mu.heard), func(a, b contact) int { return cmp.Or(b.at.Compare(a.at), cmp.Compare(a.Name, b.Name)) })
}

// addressOf is where a member is now, or "". A member may restart at another address.
func (in *Instance) addressOf(name string) string {
	k := in.currentState()
	if name == k.Name {
		return in.cfg.Address
	}
	place, _ := k.view.seat(name)
	if place.Address == "" || !in.hasLeader(&k) {
		for _, c := range in.contacts() {
			if c.Name == name && c.Node != 0 {
				return c.Address
			}
		}
	}
	return place.Address
}

func (in *Instance) resolve(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, bootstrap.GreetLimit)
	defer cancel()
	return in.cfg.Resolve(ctx)
}

// lookUp follows the addresses behind Join while there is no leader.
func (in *Instance) lookUp() {
	for ended := error(nil); ended == nil; ended = in.life.Pause(in.life.Ctx, 2*in.interval) {
		if k := in.currentState(); in.hasLeader(&k) {
			continue
		}
		addrs, err := in.resolve(in.life.Ctx)
		if err == nil || len(addrs) > 0 {
			in.update(func(k *knowledge) { k.listed = addrs })
			in.hurry()
		}
	}
}

// choosePolls reports to the leader. The longer that is silent, the more others it asks.
func (in *Instance) choosePolls(k *knowledge) {
	wanted, contacts := []string{k.view.Leader}, in.contacts()
	if time.Since(k.viewAt) > 2*in.interval {
		for _, s := range k.view.Seats {
			wanted = append(wanted, s.Address)
		}
		for _, c := range contacts {
			wanted = append(wanted, c.leader)
		}
	}
	if !in.hasLeader(k) {
		wanted = append(wanted, k.listed...)
	}
	for addr, stop := range in.polls {
		if !slices.Contains(wanted, addr) {
			stop()
			delete(in.polls, addr)
		}
	}
	for _, addr := range wanted {
		if addr != "" && addr != in.cfg.Address && in.polls[addr] == nil {
			ctx, stop := context.WithCancel(in.life.Ctx)
			in.polls[addr] = stop
			in.life.Go("report to an instance", func() { in.poll(ctx, addr) })
		}
	}
}

// poll reports to an address once an interval, until ctx ends.
func (in *Instance) poll(ctx context.Context, addr string) {
	for ended := error(nil); ended == nil; ended = in.life.Pause(ctx, 2*in.interval) {
		s, _, err := in.dial(ctx, addr, in.message())
		if err != nil {
			if ctx.Err() == nil {
				in.update(func(k *knowledge) { k.unreached = fmt.Sprintf("%s: %v", addr, err) })
			}
			continue
		}
		for err == nil && in.life.Pause(ctx, in.interval) == nil {
			_, err = in.talk(ctx, s, in.message())
		}
		_ = s.Close() // nothing is under way
	}
}

// dial opens a stream with a first question. After a success, the caller closes the stream.
func (in *Instance) dial(ctx context.Context, addr string, question *message) (raftlock.PeerStream, *message, error) {
	dialing, cancel := context.WithTimeout(ctx, in.reportTimeout)
	defer cancel()
	s, err := in.cfg.Transport.Dial(dialing, addr)
	if err != nil {
		return nil, nil, err
	}
	question.From = in.message().From // it may have begun to close during the dial
	answer, err := in.talk(ctx, s, question)
	if err != nil {
		_ = s.Close() // err is what matters
	}
	return s, answer, err
}

func (in *Instance) talk(ctx context.Context, s raftlock.PeerStream, question *message) (*message, error) {
	limit := in.reportTimeout
	if question.Init != nil {
		limit *= 10 // the founder asks all others, and writes
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	answer, err := exchange(ctx, s, question)
	if err != nil {
		return nil, err
	}
	return answer, in.hear(s, answer)
}

func (in *Instance) ask(ctx context.Context, addr string) autopilot.Answer {
	s, answer, err := in.dial(ctx, addr, in.message())
	if err != nil {
		return autopilot.Answer{Address: addr, Err: err}
	}
	_ = s.Close() // it has answered
	return autopilot.Answer{Address: addr, Report: *answer.From}
}

// survey asks all addresses at once. If one answer is enough, the other questions fail.
func (in *Instance) survey(ctx context.Context, addrs []string, enough func(autopilot.Report) bool) []autopilot.Answer {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	addrs = slices.Compact(slices.Sorted(slices.Values(addrs)))
	answers := make([]autopilot.Answer, len(addrs))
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
