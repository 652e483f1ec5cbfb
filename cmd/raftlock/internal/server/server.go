package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/httpserver"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/dnswait"
	"github.com/raftlock/raftlock/internal/base/logname"
	"github.com/raftlock/raftlock/internal/base/parse"
	"github.com/raftlock/raftlock/internal/base/settings"
)

// Server is the serve command.
type Server struct {
	cfg          embed.Config
	cluster      string
	arbiter      string
	secretFile   string
	guarding     policyFlags
	health, http string
	api          string
	level        string
	logFormat    string
	forwarded    string // an address whose clients go on to the peer port
}

// config completes the member's configuration from what the flags say.
func (s *Server) config(errOut io.Writer) (cfg embed.Config, err error) {
	cfg = s.cfg
	if cfg.Logger, err = newLogger(errOut, s.logFormat, s.level); err != nil {
		return cfg, err
	}
	cfg.Logger = logname.With(cfg.Logger, cfg.Name)
	for _, warning := range settings.Warnings() { // first, because one may explain an error below
		cfg.Logger.Warn(warning)
	}
	if err := cmp.Or(s.checkRequired(), s.checkAddresses()); err != nil {
		return cfg, err
	}
	if s.cluster != "" {
		if cfg.InitialCluster, err = embed.ParseCluster(s.cluster); err != nil {
			return cfg, exit.Misuse("--initial-cluster: %w", err)
		}
		if cfg.InitialCluster[cfg.Name] == "" { // embed would run a client, which serves nobody
			return cfg, exit.New(exit.Failed, fmt.Errorf("--initial-cluster: does not name this member %q; it names %s", cfg.Name,
				strings.Join(slices.Sorted(maps.Keys(cfg.InitialCluster)), ", ")))
		}
	}
	if cfg.Arbiter, err = settings.ParseArbiter(s.arbiter); err != nil {
		return cfg, exit.Misuse("--arbiter: %w", err)
	}
	if err := cmp.Or(s.checkHTTP("--listen-http", s.http), s.checkHTTP("--listen-api", s.api)); err != nil {
		return cfg, err
	}
	audit, err := newLogger(errOut, s.logFormat, "info") // --log-level must not silence it
	if err != nil {
		return cfg, err
	}
	cfg.Audit = audit.With("log", "audit")
	err = s.setTLS(&cfg)
	return cfg, err
}

// hasSecret reports whether the member runs with a secret, from its file or from the variable.
func (s *Server) hasSecret() bool {
	decided := s.cfg.Insecure || s.cfg.ClientTLSFiles != embed.TLSFiles{} || s.cfg.PeerTLSFiles != embed.TLSFiles{} || s.cfg.PeerCheck != ""
	return s.secretFile != "" || !decided && parse.Unquote(os.Getenv(connect.SecretVariable)) != ""
}

// setTLS reads the secret, and checks the certificate files.
func (s *Server) setTLS(cfg *embed.Config) (err error) {
	if s.hasSecret() {
		if cfg.Secret, _, err = connect.ReadSecret(s.secretFile); err != nil {
			return err
		}
	}
	return cmp.Or(checkFiles("client", cfg.ClientTLSFiles), checkFiles("peer", cfg.PeerTLSFiles))
}

// checkAddresses finds a wrong address before the member starts.
func (s *Server) checkAddresses() error {
	for _, f := range []struct{ flag, value string }{
		{"--listen-client", s.cfg.ListenClient}, {"--advertise-client", strings.TrimSpace(s.cfg.AdvertiseClient)},
		{"--listen-peer", s.cfg.ListenPeer}, {"--listen-health", s.health}, {"--listen-http", s.http}, {"--listen-api", s.api},
	} {
		_, port, err := net.SplitHostPort(f.value)
		if err == nil {
			_, err = net.LookupPort("tcp", port)
		}
		if f.value != "" && err != nil {
			return exit.Misuse("%s %q is not host:port, like 127.0.0.1:7001", f.flag, f.value)
		}
	}
	return nil
}

// newLogger returns the logger of serve.
func newLogger(out io.Writer, format, least string) (*slog.Logger, error) {
	var level slog.Level
	name := strings.Replace(strings.ToLower(strings.TrimSpace(least)), "warning", "warn", 1)
	if err := level.UnmarshalText([]byte(name)); err != nil {
		return nil, exit.Misuse("--log-level %q is not debug, info, warn or error", least)
	}
	options := &slog.HandlerOptions{Level: level}
	switch strings.ToLower(strings.TrimSpace(format)) {
	case "text":
		return slog.New(slog.NewTextHandler(out, options)), nil
	case "json":
		return slog.New(slog.NewJSONHandler(out, options)), nil
	}
	return nil, exit.Misuse("--log-format %q is not text or json", format)
}

// trustsClients reports whether only known clients are served. They may change the
// members then: whoever has to replace a lost disk cannot first restart the others.
func (s *Server) trustsClients() bool {
	return s.cfg.ClientTLSFiles.CA != "" || connect.IsLoopback(s.cfg.ListenClient) || s.hasSecret()
}

// Run runs the member until it fails, or the command's context ends.
func (s *Server) Run(cmd *cobra.Command, _ []string) error {
	s.shareClientPort(cmd)
	cfg, err := s.config(cmd.ErrOrStderr())
	if err != nil {
		return err
	}
	if !cmd.Flags().Changed("allow-member-changes") {
		cfg.ServeMembers = s.trustsClients()
	}
	stopGuarding, err := s.guarding.start(&cfg)
	if err != nil {
		return err
	}
	defer stopGuarding()
	// Tools send SIGHUP to have a server read its files again. A member that ended
	// would be missing.
	hangUp := make(chan os.Signal, 1) // nobody reads it
	signal.Notify(hangUp, syscall.SIGHUP)
	defer signal.Stop(hangUp)
	defer limitHeap(cfg.Memory)()
	ctx := cmd.Context()
	m, err := dnswait.Retry(ctx, cfg.Logger, func() (*embed.Member, error) { return embed.Open(cfg) })
	if errors.Is(err, context.Canceled) {
		return nil // a signal has ended the wait
	}
	if err != nil {
		return exit.New(exit.Failed, flagged(err))
	}
	s.guarding.warn(&cfg)
	defer forwardClients(s.forwarded, m.ClientAddr(), cfg.Logger)()
	stopHealth, err := httpserver.Listen("--listen-health", s.health, nil, httpserver.MaxProbeHeaders, httpserver.Probes(m.ServingHandler()), cfg.Logger)
	if err != nil {
		return exit.New(exit.Failed, errors.Join(err, m.Close()))
	}
	defer stopHealth()
	stopHTTP, err := s.serveHTTP(m, cfg.Logger)
	if err != nil {
		return exit.New(exit.Failed, errors.Join(err, m.Close()))
	}
	defer stopHTTP()
	stopAPI, err := httpserver.ListenAPI("--listen-api", s.api, m.StatusTLS(), cfg.Memory, httpserver.AdmitAnonymous(s.api, m.APIHandler()), cfg.Logger)
	if err != nil {
		return exit.New(exit.Failed, errors.Join(err, m.Close()))
	}
	defer stopAPI()
	if err := announceAndWait(ctx, cmd.OutOrStdout(), cfg.Logger, m); err != nil {
		return exit.New(exit.Failed, errors.Join(err, m.Close()))
	}
	if err := m.Close(); err != nil {
		return exit.New(exit.Failed, err)
	}
	return nil
}

// announceAndWait tells when a member serves, and returns when it has ended, or should.
func announceAndWait(ctx context.Context, out io.Writer, log *slog.Logger, m *embed.Member) error {
	select {
	case <-m.Ready():
		if _, err := fmt.Fprintf(out, "ready name=%s client=%s peer=%s\n", m.Name(), m.ClientAddr(), m.PeerAddr()); err != nil {
			return err
		}
		if err := notifyReady(); err != nil {
			log.Warn("cannot report readiness to systemd: check NOTIFY_SOCKET", "error", err)
		}
	case <-m.Done():
	case <-ctx.Done():
	}
	select {
	case <-m.Done():
		return m.Err()
	case <-ctx.Done():
		return nil
	}
}

// checkHTTP applies the rule of the client port to an HTTP port.
func (s *Server) checkHTTP(flag, addr string) error {
	switch {
	case addr == "" || s.hasSecret() || s.cfg.Insecure || connect.IsLoopback(addr):
	case s.cfg.ClientTLSFiles.Cert == "":
		return exit.Misuse("%s %s is not a loopback address, so it needs TLS: pass --client-cert and --client-key, or --insecure", flag, addr)
	case s.guarding.policy == "" && !s.guarding.noPolicy:
		return exit.Misuse("%s %s is not a loopback address, so it needs --policy: without it, every client sees every lock (or pass --no-policy)", flag, addr)
	}
	return nil
}

// serveHTTP serves the status page, the metrics and the health, until it is stopped.
func (s *Server) serveHTTP(m *embed.Member, log *slog.Logger) (stop func(), err error) {
	if s.http == "" {
		return func() {}, nil
	}
	secure := m.StatusTLS()
	handler := httpserver.AdmitAnonymous(s.http, httpserver.Handler(m, secure == nil && !s.cfg.Insecure))
	return httpserver.Listen("--listen-http", s.http, secure, httpserver.MaxPageHeaders, handler, log)
}
