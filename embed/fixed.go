package embed

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/buildinfo"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/internal/serve/nodehooks"
)

// node lets fixed embed a raftlock.Node, and have a method Node.
type node = raftlock.Node

// fixed is the core of a member that InitialCluster names, or that is Standalone.
type fixed struct {
	*node
	name       string
	newBackend func() *nodebackend.Backend
}

func prepareFixed(a *assembly) error {
	return cmp.Or(a.cfg.requireMode(), a.cfg.validate(), a.cfg.checkFormerInstance())
}

func openFixed(a *assembly) (core, error) {
	storage, err := walstore.Open(a.storeConfig())
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	a.opened = append(a.opened, storage)
	if err := listenClient(a.cfg, a.bind); err != nil {
		return nil, err
	}
	cfg, _, err := a.nodeConfig(0)
	if err != nil {
		return nil, err
	}
	logStart(a.cfg, a.peerAddr)
	a.cfg.warnOfStandalone()
	f := fixed{name: cfg.Name}
	cfg.Storage, cfg.Hooks.BadAddress = storage, peerwire.BadAddress
	if a.cfg.peersNeedTLS() {
		cfg.Hooks.BadAddress = badAddressWithoutTLS
	}
	cfg.Hooks.Opened = func(p nodehooks.Parts) { f.newBackend = p.NewBackend }
	keepStops(&cfg, storage)
	n, err := raftlock.Open(cfg)
	if err != nil {
		return nil, err
	}
	a.members = membership{func() (*raftlock.Node, error) { return n, nil }}
	f.node = n
	return f, nil
}

// keepStops lets the only member count the time between a graceful stop and its next start.
func keepStops(cfg *raftlock.Config, storage *walstore.Store) {
	if json.Unmarshal(storage.LoadStop(), &cfg.Hooks.LastStop) != nil {
		cfg.Hooks.LastStop = loop.Stop{}
	}
	cfg.Hooks.Stopped = func(stop loop.Stop) {
		data, err := json.Marshal(stop)
		if err == nil {
			err = storage.SaveStop(data)
		}
		if err != nil {
			cfg.Logger.Info("the time of this stop will not count against the locks that are held", "error", err)
		}
	}
}

func (f fixed) Name() string               { return f.name }
func (f fixed) Node() *raftlock.Node       { return f.node }
func (f fixed) Backend() backend.Backend   { return f.newBackend() }
func (f fixed) notReady(ended error) error { return explainByHealth(f.Backend(), ended) }
func (fixed) listens() bool                { return true }
func (fixed) Drain()                       {}
func (fixed) IsMarkingClosed() bool        { return false }
func (fixed) AwaitDrains()                 {}
func (fixed) Leave()                       {}

func (f fixed) httpBackend() (backend.Backend, func() (string, string)) { return f.Backend(), f.Leader }

// badAddressWithoutTLS is the hook BadAddress of a member that has neither TLS nor Insecure.
func badAddressWithoutTLS(addr string) string {
	if why := peerwire.BadAddress(addr); why != "" || isLoopback(addr) {
		return why
	}
	return "needs PeerTLS: without TLS only loopback addresses are allowed (or set Insecure)"
}

// logStart writes the line that tells an operator what runs here.
func logStart(cfg *Config, peerAddr string) {
	members := []string{}
	for _, name := range slices.Sorted(maps.Keys(cfg.InitialCluster)) {
		members = append(members, name+"="+cfg.InitialCluster[name])
	}
	clientAddr := "none"
	if cfg.ClientListener != nil {
		clientAddr = cfg.ClientListener.Addr().String()
	}
	cfg.Logger.Info("starting raftlock", "member", cfg.Name, "version", buildinfo.Version(), "cluster", cmp.Or(cfg.ClusterName, "raftlock"),
		"initial_members", cmp.Or(strings.Join(members, ","), cfg.Name), "peer_address", peerAddr, "client_address", clientAddr, "data_dir", cfg.DataDir)
}
