package server

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"os"
	"sync"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/embed"
)

// policyFlags are the flags of serve that say who may do what.
type policyFlags struct {
	policy, audit string
	noPolicy      bool
}

func (g *policyFlags) register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&g.policy, "policy", "", "JSON `file` that says which client may do what (docs/guides/security.md); changes apply within a second")
	f.BoolVar(&g.noPolicy, "no-policy", false, "let clients of other machines take, see and force every lock, and change the members (see --allow-member-changes)")
	f.StringVar(&g.audit, "audit-log", "", "`file` to append forced releases, changes and refusals to, as JSON; default: standard error")
	flags.FromEnvironment(cmd, "policy", "no-policy", "audit-log")
}

// check refuses to serve other machines without a policy, unless a flag says so. Without
// TLS, the member itself refuses.
func (g *policyFlags) check(cfg *embed.Config) error {
	switch {
	case g.policy != "" && g.noPolicy:
		return exit.Misuse("--policy and --no-policy exclude each other")
	case g.policy != "" && cfg.ClientTLSFiles.CA == "" && cfg.Secret == "":
		return exit.Misuse("--policy needs --client-ca: it knows clients by their certificates")
	case g.policy != "" || g.noPolicy || cfg.Insecure || connect.IsLoopback(cfg.ListenClient) || cfg.ClientTLSFiles.Cert == "":
		return nil
	}
	return exit.Misuse("--policy is required to serve clients at %s: without it, every client can take, see and force every lock (or give --no-policy)", cfg.ListenClient)
}

// start sets Authorize, and Audit if that has a file. It follows the policy file until stop is called.
func (g *policyFlags) start(cfg *embed.Config) (stop func(), err error) {
	if err := g.check(cfg); err != nil {
		return nil, err
	}
	if g.audit != "" {
		file := &auditFile{name: g.audit, log: cfg.Logger}
		if err := file.add(nil); err != nil {
			return nil, exit.Misuse("--audit-log: %w", err)
		}
		host, _ := os.Hostname() // with --join, the name may be chosen later
		cfg.Audit = slog.New(slog.NewJSONHandler(file, nil)).With("at", cmp.Or(cfg.Name, host))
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

// auditFile opens its file for each line, so a tool can rotate it without a signal.
type auditFile struct {
	name string
	log  *slog.Logger
}

// Write puts a line that the file does not take into the member's log.
func (f *auditFile) Write(line []byte) (int, error) {
	if err := f.add(line); err != nil {
		f.log.Error("cannot write the audit log: check its disk and its directory", "error", err, "line", string(line))
		return 0, err
	}
	return len(line), nil
}

func (f *auditFile) add(line []byte) error {
	file, err := os.OpenFile(f.name, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = file.Write(line)
	return errors.Join(err, file.Close())
}

// warn follows the line with which a member starts.
func (g *policyFlags) warn(cfg *embed.Config) {
	if g.policy == "" && cfg.ServeMembers && cfg.Secret == "" { // with a secret, only those may who have it
		cfg.Logger.Warn("every client may add and remove members: give --policy, or --allow-member-changes=false", "clients_at", cfg.ListenClient)
	}
}
