package demo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/poll"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/call/callctx"
)

// trio is the demo's cluster: three members with everything that a member has,
// in one process.
type trio struct {
	dir     string
	names   []string
	links   *links
	members map[string]*embed.Member // those that live
	clients map[string]client.Client

	dying    sync.WaitGroup // the closing of the member that was killed
	deathErr error          // its result
}

func newTrio(dir string) (*trio, error) {
	names := []string{"n1", "n2", "n3"}
	links, err := newLinks(names)
	if err != nil {
		return nil, err
	}
	return &trio{
		dir: dir, names: names, links: links,
		members: map[string]*embed.Member{}, clients: map[string]client.Client{},
	}, nil
}

// start opens a member on its directory.
func (t *trio) start(name string) error {
	listener, addrs := t.links.open(name)
	m, err := embed.Open(embed.Config{
		Name: name, ClusterName: "demo", DataDir: filepath.Join(t.dir, name),
		InitialCluster: addrs, PeerListener: listener,
		Logger: slog.New(slog.DiscardHandler), // the demo causes faults on purpose
	})
	if err != nil {
		t.links.cut(name)
		return fmt.Errorf("open member %s: %w", name, err)
	}
	t.members[name], t.clients[name] = m, m.Client()
	return nil
}

// ready waits until a member can serve.
func (t *trio) ready(ctx context.Context, name string) error {
	m := t.members[name]
	select {
	case <-m.Ready():
		return nil
	case <-m.Done():
		return fmt.Errorf("member %s stopped: %w", name, errors.Join(m.Err(), errEnded))
	case <-ctx.Done():
		return fmt.Errorf("wait for member %s: %w", name, context.Cause(ctx))
	}
}

var errEnded = errors.New("the member is not running")

// kill ends a member as the death of its process would look from outside: its
// connections break and nobody is told why. That it is closed afterwards, as
// something must end it in this process, the others cannot see.
func (t *trio) kill(name string) {
	m := t.members[name]
	delete(t.members, name)
	delete(t.clients, name)
	t.links.cut(name)
	t.dying.Go(func() {
		callctx.SkipReleases(m.Client()) // they can reach nobody
		if err := errors.Join(m.Node().Close(), m.Close()); err != nil {
			t.deathErr = fmt.Errorf("close member %s: %w", name, err)
		}
	})
}

// leader waits for a member that leads by its own word.
func (t *trio) leader(ctx context.Context) (name string, err error) {
	err = poll.Until(ctx, func() bool {
		for _, name = range t.alive() {
			if t.members[name].Node().IsLeader() {
				return true
			}
		}
		return false
	})
	if err != nil {
		return "", fmt.Errorf("wait for a leader: %w", err)
	}
	return name, nil
}

// alive lists the members that live.
func (t *trio) alive() []string {
	return slices.DeleteFunc(slices.Clone(t.names), func(name string) bool { return t.members[name] == nil })
}

// others are the members that live, without one.
func (t *trio) others(than string) []string {
	return slices.DeleteFunc(t.alive(), func(name string) bool { return name == than })
}

// close ends every member, those that follow first: so nobody is left to whom
// the leadership would have to be handed.
func (t *trio) close() error {
	var order, last []string
	for _, name := range t.alive() {
		if t.members[name].Node().IsLeader() {
			last = append(last, name)
		} else {
			order = append(order, name)
		}
	}
	var errs []error
	for _, name := range append(order, last...) {
		if err := t.members[name].Close(); err != nil {
			errs = append(errs, fmt.Errorf("close member %s: %w", name, err))
		}
	}
	t.dying.Wait()
	t.links.close()
	return errors.Join(append(errs, t.deathErr)...)
}
