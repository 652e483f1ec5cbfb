package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// connectJoin prepares instances with Join and a secret. Each has one address for all callers, so
// the source address of a connection decides which relay carries it.
func (a *arena) connectJoin() {
	a.secret = secret.New()
	secretFile := filepath.Join(a.dir, "secret")
	if err := os.WriteFile(secretFile, []byte(a.secret), 0o600); err != nil {
		a.t.Fatal(err)
	}
	bySource := map[string]string{}
	for i := range a.instances {
		name, source := fmt.Sprint("n", i+1), fmt.Sprint("127.0.1.", i+1)
		bySource[source] = name
		a.servers = append(a.servers, &server{tb: a.t, name: name, bin: a.bin, dir: filepath.Join(a.dir, name), env: []string{"TORTURE_SOURCE=" + source}})
		a.listen[name], a.peers[name] = testport.Reserve(a.t), map[string]*relay{}
	}
	for _, to := range a.servers {
		for _, from := range a.servers {
			a.peers[from.name][to.name] = newRelay(a.t, a.listen[to.name])
		}
	}
	for _, to := range a.servers {
		a.clients[to.name] = newRouter(a.t, a.listen[to.name], func(conn net.Conn) *relay {
			from := bySource[conn.RemoteAddr().(*net.TCPAddr).IP.String()]
			return a.peers[from][to.name] // nil for a program
		})
	}
	a.t.Cleanup(a.severPeers) // a router waits for the connections that it has passed on
	// The election timeout is the default. A leader does not serve while the system keeps pausing it
	// for two timeouts, and an overloaded machine does that to a short one.
	for _, s := range a.servers {
		s.args = []string{
			"serve", "--name", s.name, "--data-dir", s.dir, "--secret-file", secretFile,
			"--listen-peer", a.listen[s.name], "--advertise-peer", a.clients[s.name].addr(), "--voters", fmt.Sprint(a.wantedVoters()),
			"--leave-timeout", "200ms", "--listen-client=", // clients use the port of the peers
		}
		if list := a.joinList(); list != nil {
			s.args = append(s.args, "--join", strings.Join(list, ","))
		}
		if a.instances > a.voters { // without a spare, the cluster would shrink, and tolerate fewer faults than a round has
			s.args = append(s.args, "--voter-grace", "1s") // many faults outlast that, so roles change
		}
	}
}

func (a *arena) joinList() []string {
	if a.withoutJoin {
		return nil
	}
	return a.endpoints()
}

// severPeers cuts all instances off from each other.
func (a *arena) severPeers() {
	for _, relays := range a.peers {
		for _, r := range relays {
			r.sever()
			r.forth.set(false, 0)
			r.back.set(false, 0)
		}
	}
}

// bootstrap does what an operator does at the first start. With an arbiter, that is nothing.
func (a *arena) bootstrap() {
	if !a.arbiter {
		if _, err := a.raftlock("init", "--pause", "0s", "--timeout", recovery.String()); err != nil {
			a.t.Fatal(err)
		}
	}
	a.awaitVoters()
	a.checkRouting()
}

// checkRouting fails if the network faults would miss the connections of an instance.
func (a *arena) checkRouting() {
	for _, s := range a.servers {
		a.eventually(s.name+" dials through its relays", func() error {
			out, _ := a.ways(s)
			for _, r := range out {
				if r.inUse() {
					return nil
				}
			}
			return fmt.Errorf("all %d are idle", len(out))
		})
	}
}

// isSpare reports whether an instance says that it is no member. The question bypasses the relays.
func (a *arena) isSpare(s *server) bool {
	if a.fixed {
		return false
	}
	var views []memberView
	out, _ := a.raftlock("status", "--json", "--timeout", "1s", "--endpoints", a.listen[s.name]) // the output tells
	return json.Unmarshal(out, &views) == nil && len(views) == 1 && views[0].isSpare()
}
