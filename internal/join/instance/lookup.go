package instance

import (
	"context"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/join/census"
	"github.com/raftlock/raftlock/internal/join/contacts"
)

// resolve returns the addresses behind Join. They may show that this instance has a better address.
func (in *Instance) resolve(ctx context.Context) ([]string, error) {
	if !in.cfg.hasJoin() {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, startup.GreetLimit)
	defer cancel()
	listed, err := in.cfg.Resolve(ctx)
	if in.cfg.Relocate == nil {
		return listed, err
	}
	var heard []string
	for _, c := range in.contacts() {
		heard = append(heard, c.Address)
	}
	peer, client, sure := in.cfg.Relocate(ctx, listed, heard)
	if peer != in.address() {
		in.log.Info("detected the advertised address", "peer_address", peer)
	}
	in.update(func(k *knowledge) { k.Address, k.clientAddress, k.located = peer, client, sure })
	return listed, err
}

// lookUp follows the addresses behind Join while there is no leader. The leader follows them, too:
// they may lead to a second cluster, or to a recovered one.
func (in *Instance) lookUp() {
	for ended := error(nil); ended == nil; {
		k, pause := in.currentState(), 2*in.interval
		switch {
		case !in.hasLeader(&k):
			in.refreshListed()
			in.tryDetour(&k)
		case k.view.LeaderName == k.Name:
			strangers := in.refreshListed()
			for _, c := range append(in.contacts(), contacts.Contact{Report: *in.report(&k)}) {
				strangers = slices.DeleteFunc(strangers, func(addr string) bool { return addr == c.Address })
			}
			in.survey(in.life.Ctx, strangers, askAll)
			pause = in.reportTimeout() / 2
		case k.conflict != "", in.cfg.Relocate != nil && !k.located: // a later answer of DNS may settle that
			in.refreshListed()
		default: // nothing is to do while the last view counts
			pause = max(pause, time.Until(k.viewAt.Add(in.usualTimeout)))
		}
		ended = in.life.Pause(in.life.Ctx, pause)
	}
}

// askAll is for a survey that needs every answer.
func askAll(census.Report) bool { return false }

// refreshListed looks Join up, and returns its addresses. A failure keeps the earlier ones.
func (in *Instance) refreshListed() []string {
	addrs, err := in.resolve(in.life.Ctx)
	in.noteLookUp(err)
	addrs, changed := in.listing.Update(addrs, err)
	if changed {
		in.noteNews()
	}
	return addrs
}
