package embed

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/base/auditfile"
	"github.com/raftlock/raftlock/internal/base/bytesize"
	"github.com/raftlock/raftlock/internal/base/parse"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/base/settings"
)

// ConfigFromEnv returns the configuration that the environment describes, so that one program runs
// on a laptop and in production. It reads each variable of `raftlock serve` that has a field in Config:
// see [Settings]. One of RAFTLOCK_ARBITER, RAFTLOCK_JOIN, RAFTLOCK_INITIAL_CLUSTER and RAFTLOCK_STANDALONE is required.
// Quotes and spaces around a value are ignored, and an empty variable counts as not set.
//
// RAFTLOCK_STANDALONE=true needs nothing else: Name is then "standalone", and DataDir is
// "raftlock-data" in the working directory. The member reloads the file named by RAFTLOCK_POLICY
// when it changes.
//
// Fields that you set in the result override the environment. RAFTLOCK_PEER_CHECK is ignored if
// Secret is set. So are the variables for certificate files, also if PeerTLS or ClientTLS has its own
// certificate. If the
// variables name a CA, that tls.Config must also verify callers: it needs ClientCAs and
// RequireAndVerifyClientCert, or GetConfigForClient. Otherwise the variables stay in effect.
//
// The error names each variable that is invalid. Open checks that the values are consistent. It
// also warns about variables that have no effect, or look misspelled.
//
// [Settings]: https://github.com/raftlock/raftlock/blob/main/docs/reference/settings.md
func ConfigFromEnv() (Config, error) {
	var cfg Config
	if err := cmp.Or(cfg.readVariables(), cfg.checkModeFromEnv()); err != nil {
		return Config{}, withWarnings(err)
	}
	return cfg, nil
}

// FillFromEnv sets each empty field of c from its environment variable, as [ConfigFromEnv] would. It
// requires no variable. [Run] calls it; call it yourself before [Open] or [Start]. It does nothing
// if c has been read from the environment before.
func (c *Config) FillFromEnv() error {
	if c.env.read {
		return nil
	}
	return withWarnings(c.readVariables())
}

// readVariables fills the fields that are empty.
func (c *Config) readVariables() error {
	c.env = environment{read: true, warnings: settings.Warnings()}
	own := *c
	var errs []error
	for _, setting := range settings.Member() {
		if setting.Field == "" || reflect.ValueOf(setting.In(&own)).Elem().IsZero() {
			errs = append(errs, c.readVariable(setting))
		}
	}
	if c.Secret == "" {
		errs = append(errs, c.readVariable(settings.Setting{Name: "secret", Field: "Secret"}))
	}
	if c.Standalone {
		c.Name, c.DataDir = cmp.Or(c.Name, standaloneName), cmp.Or(c.DataDir, "raftlock-data")
	}
	if own.PeerTLSFiles == (TLSFiles{}) {
		c.env.peerFiles = c.PeerTLSFiles
	}
	if own.ClientTLSFiles == (TLSFiles{}) {
		c.env.clientFiles = c.ClientTLSFiles
	}
	if own.Name == "" {
		c.env.name = c.Name
	}
	if own.PeerCheck == "" {
		c.env.peerCheck = c.PeerCheck
	}
	return errors.Join(errs...)
}

// withWarnings adds the warnings to an error. Open will not log them, and one may be the cause.
func withWarnings(err error) error {
	if err == nil {
		return nil
	}
	for _, warning := range settings.Warnings() {
		err = fmt.Errorf("%w; %s", err, warning)
	}
	return err
}

func (c *Config) readVariable(setting settings.Setting) error {
	text, err := setting.Read()
	switch {
	case err != nil, text == "":
	case setting.Field == "":
		c.env.warnings = append(c.env.warnings, setting.Variable()+" has no effect in this program: only raftlock serve reads it")
	case setting.Name == "secret-file":
		c.Secret, err = readSecretFile(text)
	case setting.Name == "secret":
		c.Secret, err = checkSecret(text)
	default:
		err = c.setField(setting.In(c), text)
	}
	if err != nil {
		return fmt.Errorf("environment variable %s: %w", setting.Variable(), err)
	}
	return nil
}

func (c *Config) setField(field any, text string) (err error) {
	switch field := field.(type) {
	case *string:
		*field = text
	case *PeerCheck:
		*field = PeerCheck(text)
	case *[]string:
		*field = parse.List(text)
	case *bool:
		*field, err = parse.Bool(text)
	case *int:
		*field, err = strconv.Atoi(text)
	case *int64:
		*field, err = bytesize.Parse(text)
	case *time.Duration:
		*field, err = parse.Duration(text)
	case *map[string]string:
		*field, err = ParseCluster(text)
	case *arbiter.Store:
		*field, err = settings.ParseArbiter(text)
	case *access.Func:
		c.env.policy, err = openEnvPolicy(text)
		*field = c.env.policy.authorize
	case **slog.Logger:
		c.env.auditFile, err = filepath.Abs(text)
		c.env.audit = auditfile.New(c.env.auditFile, c.Name, nil)
		*field = c.env.audit
	default:
		err = fmt.Errorf("a field of the type %T cannot be read", field)
	}
	return err
}

func (c *Config) checkModeFromEnv() error {
	switch fixed := c.Standalone || len(c.InitialCluster) > 0; {
	case !c.hasMode():
		return errors.New("the environment sets no mode; " + settings.Modes("RAFTLOCK_ARBITER=kubernetes:NAME", "RAFTLOCK_JOIN", "RAFTLOCK_INITIAL_CLUSTER", "RAFTLOCK_STANDALONE=true"))
	case len(c.Join) > 0 && fixed:
		return errors.New("the environment sets two modes: with RAFTLOCK_JOIN, remove RAFTLOCK_STANDALONE and RAFTLOCK_INITIAL_CLUSTER")
	}
	return nil
}

func readSecretFile(name string) (string, error) {
	if strings.Contains(name, secret.Prefix) { // the error of the file system would repeat it
		return "", errors.New("it takes the name of a file: put the secret itself into RAFTLOCK_SECRET")
	}
	text, err := os.ReadFile(name)
	if err != nil {
		return "", err
	}
	return checkSecret(string(text))
}

func checkSecret(text string) (string, error) {
	_, err := secret.Parse(text)
	return text, err
}
