package peers

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// What a member tells instances that run as clients, and what it hears from them.

// suspectFor is how long a client's report of a missing member counts. The client repeats
// it more often than that: after two surveys and a pause of 5 s.
const suspectFor = 2*startup.GreetLimit + 10*time.Second

// suspects are clients that may be members with a mistyped name. Such a client never
// reaches the member that it should be.
type suspects struct {
	mu        sync.Mutex
	byMissing map[string]suspect
}

type suspect struct {
	client string
	heard  time.Time
}

// answerClient tells where this member serves clients. The certificate need not be a
// member's: the answer has no secret, and nothing else follows on the stream.
func (p *Peers) answerClient(stream Stream, theirs *startup.Hello) error {
	mine := p.bootstrap.Hello("", startup.Asks)
	answer := startup.Hello{Client: &startup.ClientHello{}}
	if theirs.ClusterName != mine.ClusterName || theirs.Target != mine.Name {
		answer.Refusal = &startup.Refusal{Text: "another member, or one of another cluster, has this address: check InitialCluster and ClusterName"}
	} else {
		answer.ClientAddress, answer.Initial = mine.ClientAddress, mine.Initial
		p.noteSuspect(theirs.Client, &mine)
	}
	b, err := answer.Encode()
	if err != nil {
		return fmt.Errorf("encode hello: %w", err)
	}
	if stream.Send(b) == nil { // a client that has gone asks again
		_, _ = stream.Recv() // until it has read the answer
	}
	return nil
}

func (p *Peers) noteSuspect(theirs *startup.ClientHello, mine *startup.Hello) {
	if membership.BadName(theirs.Name) != "" {
		return
	}
	for _, name := range mine.Initial {
		if name == mine.Name || !slices.Contains(theirs.Missing, name) || p.reaches(name) {
			continue
		}
		p.suspects.mu.Lock()
		if p.suspects.byMissing == nil {
			p.suspects.byMissing = map[string]suspect{}
		}
		p.suspects.byMissing[name] = suspect{theirs.Name, p.life.Clock.Now()}
		p.suspects.mu.Unlock()
		if p.logLimit.isNew("a client misses " + name) {
			p.life.Logger.Warn("an instance runs as a non-member while a member is missing; if it should be that member, correct its Name",
				"instance", theirs.Name, "peer", name)
		}
	}
}

// reaches reports whether a stream to a member is up. Then that member runs under its right name.
func (p *Peers) reaches(name string) bool {
	o := p.directory.Load().byName[name]
	if o == nil {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.up
}

// Suspects names the clients that may be members with a mistyped name, for an operator. It
// is empty if there are none.
func (p *Peers) Suspects() string {
	p.suspects.mu.Lock()
	defer p.suspects.mu.Unlock()
	var list []string
	for _, name := range membership.Names(p.suspects.byMissing) {
		if s := p.suspects.byMissing[name]; p.life.Clock.Now().Sub(s.heard) < suspectFor {
			list = append(list, fmt.Sprintf("%q runs as a client and has never reached member %s: if it should be that member, correct its Name", s.client, name))
		}
	}
	return strings.Join(list, "; ")
}
