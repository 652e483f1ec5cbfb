package embed

import (
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"path/filepath"
	"sync"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/internal/base/auditfile"
	"github.com/raftlock/raftlock/internal/base/chans"
)

// environment is what ConfigFromEnv leaves to Open. Only then are the logger and the
// program's own changes known.
type environment struct {
	read     bool
	warnings []string
	policy   *envPolicy // nil without the variable

	// These are as they were read. A field of Config that differs is the program's choice.
	peerFiles, clientFiles TLSFiles
	peerCheck              PeerCheck
	name                   string
	audit                  *slog.Logger
	auditFile              string
}

// applyEnvironment warns of variables, and drops those that the program has overruled.
func (c *Config) applyEnvironment() error {
	log := c.Logger
	for _, warning := range c.env.warnings {
		log.Warn(warning)
	}
	yield := func(variables string, files *TLSFiles, read TLSFiles, own *tls.Config) {
		if read != (TLSFiles{}) && *files == read && (c.Secret != "" || replaces(own, read)) {
			*files = TLSFiles{}
			log.Warn(variables + " have no effect: this program has a secret, or its own TLS configuration")
		}
	}
	yield("RAFTLOCK_PEER_CERT, _KEY and _CA", &c.PeerTLSFiles, c.env.peerFiles, c.PeerTLS)
	yield("RAFTLOCK_CLIENT_CERT, _KEY and _CA", &c.ClientTLSFiles, c.env.clientFiles, c.ClientTLS)
	if c.Secret != "" && c.PeerCheck != "" && c.PeerCheck == c.env.peerCheck {
		c.PeerCheck = ""
		log.Warn("RAFTLOCK_PEER_CHECK has no effect: this program has a secret")
	}
	if c.Audit == nil || c.Audit != c.env.audit {
		return nil
	}
	if err := auditfile.Check(c.env.auditFile); err != nil {
		return fmt.Errorf("environment variable RAFTLOCK_AUDIT_LOG: %w", err)
	}
	c.Audit = auditfile.New(c.env.auditFile, c.Name, c.Logger)
	return nil
}

// replaces reports whether a program's own TLS does all that the files would do. A program may have
// copied the variables into the field, and rely on their CA to keep strangers out.
func replaces(own *tls.Config, files TLSFiles) bool {
	if own == nil || !canListen(own, TLSFiles{}) {
		return false
	}
	return files.CA == "" || own.GetConfigForClient != nil || own.ClientCAs != nil && own.ClientAuth == tls.RequireAndVerifyClientCert
}

// envPolicy is the policy of RAFTLOCK_POLICY. The program may replace Authorize, or wrap it, and only
// a call tells which. So the file is followed, and the log names it, from the first call on.
type envPolicy struct {
	policy *access.Policy
	first  sync.Once
	used   chan struct{}
}

func openEnvPolicy(file string) (*envPolicy, error) {
	file, err := filepath.Abs(file)
	if err != nil {
		return nil, err
	}
	policy, err := access.OpenPolicy(file)
	return &envPolicy{policy: policy, used: make(chan struct{})}, err
}

func (p *envPolicy) authorize(ctx context.Context, call access.Call) (access.Rights, error) {
	p.first.Do(func() {
		_, _ = p.policy.Reload() // follow reports a broken file
		close(p.used)
	})
	return p.policy.Authorize(ctx, call)
}

// follow applies changes of the file, until done is closed.
func (p *envPolicy) follow(done <-chan struct{}, logger, audit *slog.Logger) {
	select {
	case <-p.used:
	case <-done:
		return
	}
	ctx, cancel := chans.Until(context.Background(), done)
	defer cancel()
	p.policy.Watch(ctx, logger, audit)
}
