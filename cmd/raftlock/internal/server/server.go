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
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/httpserver"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/dnswait"
)

// Server is the serve command.
type Server struct {
	cfg          embed.Config
	cluster      string
	secretFile   string
	client, peer tlsFlags
	guarding     policyFlags
	health, http string
	api          string
	level        string
	logFormat    string
}

// Register adds the flags of serve to cmd.
func (s *Server) Register(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.cfg.Name, "name", "", "`name` of this member, unique in the cluster and the same at every start")
	f.StringVar(&s.cfg.DataDir, "data-dir", "", "`directory` for this member's data; created if it is missing")
	f.StringVar(&s.cluster, "initial-cluster", "", "all members of the first start, this one included, and where peers reach them: `name=host:port,...`")
	f.BoolVar(&s.cfg.Standalone, "standalone", false, "make a cluster of this member alone")
	f.BoolVar(&s.cfg.Readmit, "readmit", false, "let a member with an empty data directory come back by itself, if a majority is up")
	f.StringVar(&s.cfg.ClusterName, "cluster-name", "", "`name` that keeps clusters apart; default: raftlock")
	f.StringVar(&s.cfg.ListenClient, "listen-client", "127.0.0.1:7001", "`address` to listen at for clients, host:port")
	f.StringVar(&s.cfg.AdvertiseClient, "advertise-client", "", "`address` at which clients reach this member, if it differs from --listen-client")
	f.StringVar(&s.cfg.ListenPeer, "listen-peer", "", "`address` to listen at for the other members; default: this member's in --initial-cluster")
	f.StringVar(&s.secretFile, "secret-file", "", "`file` with the output of raftlock secret; it replaces all certificate files")
	f.StringArrayVar(&s.cfg.CertificateHosts, "certificate-hosts", nil, "with --secret-file: more `names` at which HTTPS callers reach this instance: host,host,...")
	s.client.register(cmd, "client", "clients")
	s.peer.register(cmd, "peer", "other members")
	f.StringVar((*string)(&s.cfg.PeerCheck), "peer-check", "", "what a peer's certificate must name: host, name (the member's name, too) or off; default: host")
	s.guarding.register(cmd)
	s.registerLimits(cmd)
	s.registerJoin(cmd)
	f.BoolVar(&s.cfg.Insecure, "insecure", false, "allow connections from other machines without TLS and without a policy")
	f.BoolVar(&s.cfg.ServeMembers, "allow-member-changes", false, "let clients list and change the members (raftlock member); default: yes if clients show certificates (--client-ca or --secret-file) or are on this machine")
	f.DurationVar(&s.cfg.TickInterval, "tick-interval", 0, "length of a tick; a longer one slows failover and needs longer TTLs; default: 50ms")
	f.IntVar(&s.cfg.ElectionTicks, "election-ticks", 0, "`number` of ticks without a leader before an election begins; default: 10")
	f.StringVar(&s.health, "listen-health", "", "`address` for HTTP health checks; it answers 200 or 503, and at /livez always 200")
	f.StringVar(&s.http, "listen-http", "", "`address` to serve the status page, /metrics and /health at; with the TLS and the policy of clients")
	f.StringVar(&s.api, "listen-api", "", "`address` to serve locks over HTTP and JSON at; with the TLS and the policy of clients")
	f.BoolVar(&s.cfg.PageRelease, "allow-page-release", false, "let the status page release locks by force")
	f.StringVar(&s.level, "log-level", "info", "lowest `level` to log: debug, info, warn or error")
	f.StringVar(&s.logFormat, "log-format", "text", "`format` of the log: text or json")
	flags.FromEnvironment(cmd, "name", "data-dir", "initial-cluster", "standalone", "readmit", "cluster-name", "secret-file", "listen-client", "advertise-client",
		"listen-peer", "certificate-hosts", "client-cert", "client-key", "client-ca", "peer-cert", "peer-key", "peer-ca", "peer-check", "insecure", "allow-member-changes",
		"tick-interval", "election-ticks", "listen-health", "listen-http", "listen-api", "allow-page-release", "log-level", "log-format")
}

// config completes the member's configuration from what the flags say.
func (s *Server) config(errOut io.Writer) (cfg embed.Config, err error) {
	cfg = s.cfg
	for _, f := range []struct{ flag, value string }{{"--name", cfg.Name}, {"--data-dir", cfg.DataDir}} {
		if f.value == "" && (f.flag != "--name" || len(cfg.Join) == 0) {
			return cfg, exit.Misuse("%s is required", f.flag)
		}
	}
	if err := s.checkAddresses(); err != nil {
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
	if err := cmp.Or(s.checkHTTP("--listen-http", s.http), s.checkHTTP("--listen-api", s.api)); err != nil {
		return cfg, err
	}
	if cfg.Logger, err = newLogger(errOut, s.logFormat, s.level); err != nil {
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
	decided := s.cfg.Insecure || s.client != tlsFlags{} || s.peer != tlsFlags{} || s.cfg.PeerCheck != ""
	return s.secretFile != "" || !decided && os.Getenv(connect.SecretVariable) != ""
}

// setTLS reads the secret, and checks the certificate files.
func (s *Server) setTLS(cfg *embed.Config) (err error) {
	if s.hasSecret() {
		if cfg.Secret, _, err = connect.ReadSecret(s.secretFile); err != nil {
			return err
		}
	}
	if cfg.ClientTLSFiles, err = s.client.files("client"); err != nil {
		return err
	}
	cfg.PeerTLSFiles, err = s.peer.files("peer")
	return err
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
	return s.client.ca != "" || connect.IsLoopback(s.cfg.ListenClient) || s.hasSecret()
}

// Run runs the member until it fails, or the command's context ends.
func (s *Server) Run(cmd *cobra.Command, _ []string) error {
	s.applyJoin(cmd)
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
	stopHealth, err := httpserver.Listen("--listen-health", s.health, nil, httpserver.MaxProbeHeaders, httpserver.Probes(m.HealthHandler()), cfg.Logger)
	if err != nil {
		return exit.New(exit.Failed, errors.Join(err, m.Close()))
	}
	defer stopHealth()
	stopHTTP, err := s.serveHTTP(m, cfg.Logger)
	if err != nil {
		return exit.New(exit.Failed, errors.Join(err, m.Close()))
	}
	defer stopHTTP()
	stopAPI, err := httpserver.ListenAPI("--listen-api", s.api, m.StatusTLS(), cfg.Memory, m.APIHandler(), cfg.Logger)
	if err != nil {
		return exit.New(exit.Failed, errors.Join(err, m.Close()))
	}
	defer stopAPI()
	if err := announceAndWait(ctx, cmd.OutOrStdout(), m.Name(), m); err != nil {
		return exit.New(exit.Failed, errors.Join(err, m.Close()))
	}
	if err := m.Close(); err != nil {
		return exit.New(exit.Failed, err)
	}
	return nil
}

// announceAndWait tells when a member serves, and returns when it has ended, or should.
func announceAndWait(ctx context.Context, out io.Writer, name string, m *embed.Member) error {
	select {
	case <-m.Ready():
		_, err := fmt.Fprintf(out, "ready name=%s client=%s peer=%s\n", name, m.ClientAddr(), m.PeerAddr())
		if err := errors.Join(err, notifyReady()); err != nil {
			return err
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

// flagged is a member's error in the words of this command: a configuration's
// fields have other names here.
func flagged(err error) error {
	return errors.New(strings.NewReplacer(
		"config: Name:", "--name:", "config: ClusterName:", "--cluster-name:", "config: DataDir:", "--data-dir:",
		"config: InitialCluster:", "--initial-cluster:", "config: Standalone:", "--standalone:",
		"InitialCluster", "--initial-cluster", "set Standalone", "give --standalone", "Standalone", "--standalone",
		"config: ListenPeer:", "--listen-peer:", "config: PeerCheck:", "--peer-check:", "config: Secret:", "--secret-file:",
		"config: ListenClient:", "--listen-client:", "config: AdvertiseClient:", "--advertise-client:",
		"config: ClientTLS:", "--client-cert:", "config: PeerTLS:", "--peer-cert:", "config: CertificateHosts:", "--certificate-hosts:",
		"config: TickInterval:", "--tick-interval:", "config: ElectionTicks:", "--election-ticks:",
		"(or set Insecure)", "(or give --insecure)",
	).Replace(withJoinFlags(withLimitFlags(err.Error()))))
}

// checkHTTP applies the rule of the client port to an HTTP port.
func (s *Server) checkHTTP(flag, addr string) error {
	switch {
	case addr == "" || s.hasSecret() || s.cfg.Insecure || connect.IsLoopback(addr):
	case s.client.cert == "":
		return exit.Misuse("%s %s is not a loopback address, so it needs TLS: give --client-cert and --client-key, or --insecure", flag, addr)
	case s.guarding.policy == "" && !s.guarding.noPolicy:
		return exit.Misuse("%s %s is not a loopback address, so it needs --policy: without it, every client sees every lock (or give --no-policy)", flag, addr)
	}
	return nil
}

// serveHTTP serves the status page, the metrics and the health, until it is stopped.
func (s *Server) serveHTTP(m *embed.Member, log *slog.Logger) (stop func(), err error) {
	if s.http == "" {
		return func() {}, nil
	}
	secure := m.StatusTLS()
	handler := httpserver.Handler(m, secure == nil && !s.cfg.Insecure)
	return httpserver.Listen("--listen-http", s.http, secure, httpserver.MaxPageHeaders, handler, log)
}
