package server

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/flags"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/settings"
)

// Register adds the flags of serve to cmd.
func (s *Server) Register(cmd *cobra.Command) {
	// These have no field in the configuration, or one that Run makes from their text.
	own := map[string]any{
		"initial-cluster": &s.cluster, "arbiter": &s.arbiter,
		"secret-file": &s.secretFile, "policy": &s.guarding.policy, "no-policy": &s.guarding.noPolicy, "audit-log": &s.guarding.audit,
		"listen-health": &s.health, "listen-http": &s.http, "listen-api": &s.api, "log-level": &s.level, "log-format": &s.logFormat,
	}
	f := cmd.Flags()
	for _, setting := range settings.Member() {
		target := own[setting.Name]
		if target == nil {
			target = setting.In(&s.cfg)
		}
		switch name, usage := setting.Name, setting.Usage; target := target.(type) {
		case *string:
			f.StringVar(target, name, setting.Default, usage)
		case *embed.PeerCheck:
			f.StringVar((*string)(target), name, setting.Default, usage)
		case *[]string:
			f.StringArrayVar(target, name, nil, usage)
		case *bool:
			f.BoolVar(target, name, false, usage)
		case *int:
			f.IntVar(target, name, 0, usage)
		case *int64:
			f.Var((*flags.Size)(target), name, usage)
		case *time.Duration:
			f.DurationVar(target, name, 0, usage)
		default:
			panic(fmt.Sprintf("the setting %s has the type %T", name, target))
		}
		flags.FromEnvironment(cmd, setting.Name)
	}
}

func (s *Server) hasAutomaticMembership() bool { return len(s.cfg.Join) > 0 || s.arbiter != "" }

func noMode() string {
	return "no mode is set; " + settings.Modes("--arbiter kubernetes:NAME", "--join", "--initial-cluster", "--standalone")
}

// checkRequired names a flag that the mode needs. Without a mode, a name and a directory may be those of a member that restarts.
func (s *Server) checkRequired() error {
	hasMode := s.hasAutomaticMembership() || s.cluster != "" || s.cfg.Standalone
	switch {
	case !hasMode && (s.cfg.Name == "" || s.cfg.DataDir == ""):
		return exit.Misuse("%s", noMode())
	case s.cfg.Name == "" && s.cluster != "":
		return exit.Misuse("--name is required")
	case s.cfg.DataDir == "" && s.arbiter == "":
		return exit.Misuse("--data-dir is required")
	}
	return nil
}

// shareClientPort serves clients at the port of the peers, unless the command line gives them their own.
// With certificate files, the rules for policies need that port. Without --join, the default port stays
// open too, for programs in the same pod.
func (s *Server) shareClientPort(cmd *cobra.Command) {
	hasCertificateFiles := s.cfg.PeerTLSFiles.Cert != "" || s.cfg.ClientTLSFiles.Cert != ""
	if s.hasAutomaticMembership() && !cmd.Flags().Changed("listen-client") && !hasCertificateFiles {
		if len(s.cfg.Join) == 0 {
			s.forwarded = s.cfg.ListenClient
		}
		s.cfg.ListenClient = ""
	}
}

// flagged is a member's error in the words of this command: it names flags instead of fields.
func flagged(err error) error {
	words := []string{
		"config: " + settings.NoModeInGo(), noMode(),
		"config: ClientTLS:", "--client-cert:", "config: PeerTLS:", "--peer-cert:", "(or set Insecure)", "(or pass --insecure)",
		"InitialCluster", "--initial-cluster", "set Standalone", "pass --standalone", "Standalone", "--standalone", "AutoInit", "--auto-init",
	}
	for _, setting := range settings.Member() {
		if setting.Field != "" {
			words = append(words, "config: "+setting.Field+":", "--"+setting.Name+":")
		}
	}
	return errors.New(strings.NewReplacer(words...).Replace(err.Error()))
}
