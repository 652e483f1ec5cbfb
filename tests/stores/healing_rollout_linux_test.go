package stores_test

import (
	"context"
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/join/operator"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

var releasedService = flag.String("arbiter.old", "", "internal/service, built in an older release")

// TestArbiterRollout turns the arbiter on and off with rollouts from and to a release without it.
func TestArbiterRollout(t *testing.T) {
	if *releasedService == "" {
		t.Skip("needs an older build: make arbiter-rollout")
	}
	cfg := newFleetConfig(t)
	rows := []healingRow{{"the release refuses the directory of a voter", false, refuseDirectory}}
	for _, n := range []int{2, 3} {
		rows = append(rows,
			healingRow{name: fmt.Sprint("on and off with ", n), run: func(f *fleet) { rollOnAndOff(f, n) }},
			healingRow{name: fmt.Sprint("on and all killed with ", n), run: func(f *fleet) { rollOnAndKill(f, n) }},
		)
	}
	runRows(t, cfg, rows)
}

// rollOn bootstraps a cluster of the release, lets the remote client hold locks, and rolls the arbiter out.
func rollOn(f *fleet, n int) {
	current := f.program
	f.program = *releasedService
	var addresses []string
	for _, p := range f.start(n) {
		addresses = append(addresses, p.ip+":"+f.advertisedPort)
		p.tell("share busy")
	}
	keys, err := secret.Parse(f.secret)
	must(f.t, err)
	source, err := certs.Open(keys.TLS(), certs.Files{}, nil)
	must(f.t, err)
	dialer := peerwire.NewDialer(source, peerwire.CheckHost, nil)
	defer dialer.Close()
	ctx, cancel := context.WithTimeout(f.t.Context(), patience)
	defer cancel()
	must(f.t, operator.Operator{Transport: dialer, Addresses: addresses}.Init(ctx, protocol.InitRequest{Expect: n}))
	f.startRemote()
	f.settle()
	f.work(f.remote)
	f.awaitWork(f.remote)

	f.program = current
	f.roll()
	f.keep(f.remote)
}

func rollOnAndOff(f *fleet, n int) {
	rollOn(f, n)
	f.program = *releasedService
	f.roll()
	f.keep(f.remote)
	f.settle()
	f.ask("probe", "probed", f.running...)
	if lost := f.events.all("lost", ""); len(lost) > 0 {
		f.t.Errorf("locks were lost: %v", lost)
	}
}

func rollOnAndKill(f *fleet, n int) {
	rollOn(f, n)
	f.killAndReplace(f.running...)
}

// The release would lead without a mandate, beside a cluster that has taken over.
func refuseDirectory(f *fleet) {
	voters := f.firstStart(3)
	f.kill(voters...)
	f.program = *releasedService
	for _, voter := range voters {
		p := f.startOn(voter.name)
		f.await("the release ends", p.ended)
		f.remove([]*pod{p})
		_, why, _ := strings.Cut(p.log.String(), "failed: ")
		if f.t.Logf("%s: %s", p.name, why); p.err == nil || !strings.Contains(why, "newer") {
			f.t.Errorf("the release has ended with %v", p.err)
		}
	}
}
