package server

import (
	"context"
	"sync"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/auditfile"
)

// policyFlags are the flags of serve that say who may do what.
type policyFlags struct {
	policy, audit string
	noPolicy      bool
}

// check refuses to serve other machines without a policy, unless a flag says so. Without
// TLS, the member itself refuses.
func (g *policyFlags) check(cfg *embed.Config) error {
	switch {
	case g.policy != "" && g.noPolicy:
		return exit.Misuse("--policy and --no-policy cannot be used together")
	case g.policy != "" && cfg.ClientTLSFiles.CA == "" && cfg.Secret == "":
		return exit.Misuse("--policy needs --client-ca: clients are identified by their certificates")
	case g.policy != "" || g.noPolicy || cfg.Insecure || connect.IsLoopback(cfg.ListenClient) || cfg.ClientTLSFiles.Cert == "":
		return nil
	}
	return exit.Misuse("--policy is required to serve clients at %s: without it, every client can acquire, inspect and force-release every lock (or pass --no-policy)", cfg.ListenClient)
}

// start sets Authorize, and Audit if that has a file. It follows the policy file until stop is called.
func (g *policyFlags) start(cfg *embed.Config) (stop func(), err error) {
	if err := g.check(cfg); err != nil {
		return nil, err
	}
	if g.audit != "" {
		if err := auditfile.Check(g.audit); err != nil {
			return nil, exit.Misuse("--audit-log: %w", err)
		}
		cfg.Audit = auditfile.New(g.audit, cfg.Name, cfg.Logger)
	}
	if g.policy == "" {
		return func() {}, nil
	}
	policy, err := access.OpenPolicy(g.policy)
	if err != nil {
		return nil, exit.Misuse("--policy: %w", err)
	}
	cfg.Authorize = policy.Authorize
	ctx, cancel := context.WithCancel(context.Background())
	var watching sync.WaitGroup
	logger, audit := cfg.Logger, cfg.Audit
	watching.Go(func() { policy.Watch(ctx, logger, audit) })
	return func() {
		cancel()
		watching.Wait()
	}, nil
}

// warn follows the line with which a member starts.
func (g *policyFlags) warn(cfg *embed.Config) {
	if g.policy == "" && cfg.ServeMembers && cfg.Secret == "" { // with a secret, only those may who have it
		cfg.Logger.Warn("every client may add and remove members: pass --policy, or --allow-member-changes=false", "clients_at", cfg.ListenClient)
	}
}
