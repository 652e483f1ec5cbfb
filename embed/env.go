package embed

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"github.com/raftlock/raftlock/internal/base/bytesize"
	"github.com/raftlock/raftlock/internal/base/parse"
	"github.com/raftlock/raftlock/internal/base/secret"
)

// ConfigFromEnv returns the configuration that the environment describes, so that one program runs
// on a laptop and in production. It reads these variables as `raftlock serve` does. Each begins with
// RAFTLOCK_, and an empty one counts as not set:
//
//	mode       JOIN, INITIAL_CLUSTER or STANDALONE; one is required
//	member     NAME, CLUSTER_NAME, DATA_DIR, MEMORY, READMIT
//	addresses  LISTEN_PEER, ADVERTISE_PEER, LISTEN_CLIENT, ADVERTISE_CLIENT
//	secret     SECRET_FILE, or else SECRET; CERTIFICATE_HOSTS
//	with JOIN  EPHEMERAL, ZONE, VOTERS, VOTER_GRACE, LEAVE_TIMEOUT, AUTO_INIT, INIT_PAUSE
//
// RAFTLOCK_STANDALONE=true needs nothing else: Name is then "standalone", and DataDir is
// "raftlock-data" in the working directory.
//
// It reads no other variable. Set the logger, a policy, certificate files and limits in the result.
// The error names each variable that cannot be read. Open checks whether the values fit together.
func ConfigFromEnv() (Config, error) {
	cfg := Config{
		Name: getenv("NAME"), ClusterName: getenv("CLUSTER_NAME"), DataDir: getenv("DATA_DIR"), Zone: getenv("ZONE"),
		ListenPeer: getenv("LISTEN_PEER"), AdvertisePeer: getenv("ADVERTISE_PEER"),
		ListenClient: getenv("LISTEN_CLIENT"), AdvertiseClient: getenv("ADVERTISE_CLIENT"),
		Join: parse.List(getenv("JOIN")), CertificateHosts: parse.List(getenv("CERTIFICATE_HOSTS")),
	}
	err := errors.Join(
		readEnv("INITIAL_CLUSTER", &cfg.InitialCluster, ParseCluster),
		readEnv("STANDALONE", &cfg.Standalone, parse.Bool),
		readEnv("READMIT", &cfg.Readmit, parse.Bool),
		readEnv("MEMORY", &cfg.Memory, bytesize.Parse),
		readEnv("EPHEMERAL", &cfg.Ephemeral, parse.Bool),
		readEnv("VOTERS", &cfg.Voters, strconv.Atoi),
		readEnv("VOTER_GRACE", &cfg.VoterGrace, parse.Duration),
		readEnv("LEAVE_TIMEOUT", &cfg.LeaveTimeout, parse.Duration),
		readEnv("AUTO_INIT", &cfg.AutoInit, parse.Bool),
		readEnv("INIT_PAUSE", &cfg.InitPause, parse.Duration),
		cfg.readSecretFromEnv(),
	)
	if cfg.Standalone {
		cfg.Name, cfg.DataDir = cmp.Or(cfg.Name, "standalone"), cmp.Or(cfg.DataDir, "raftlock-data")
	}
	if err = cmp.Or(err, cfg.checkModeFromEnv()); err != nil {
		return Config{}, err
	}
	return cfg, nil
}

func getenv(name string) string { return os.Getenv("RAFTLOCK_" + name) }

func readEnv[T any](name string, field *T, read func(string) (T, error)) (err error) {
	if text := getenv(name); text != "" {
		if *field, err = read(text); err != nil {
			return fmt.Errorf("environment variable RAFTLOCK_%s: %w", name, err)
		}
	}
	return nil
}

func (c *Config) checkModeFromEnv() error {
	switch fixed := c.Standalone || len(c.InitialCluster) > 0; {
	case len(c.Join) == 0 && !fixed:
		return errors.New("the environment sets no mode: set RAFTLOCK_JOIN or RAFTLOCK_INITIAL_CLUSTER, " +
			"or RAFTLOCK_STANDALONE=true for an instance that shares its locks with no other")
	case len(c.Join) > 0 && fixed:
		return errors.New("the environment sets two modes: with RAFTLOCK_JOIN, remove RAFTLOCK_STANDALONE and RAFTLOCK_INITIAL_CLUSTER")
	}
	return nil
}

func (c *Config) readSecretFromEnv() error {
	if getenv("SECRET_FILE") != "" {
		return readEnv("SECRET_FILE", &c.Secret, readSecretFile)
	}
	return readEnv("SECRET", &c.Secret, checkSecret)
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
