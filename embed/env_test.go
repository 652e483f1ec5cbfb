package embed_test

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
)

// configFrom reads an environment with only these variables, given as NAME=value without the prefix.
func configFrom(t *testing.T, variables ...string) (embed.Config, error) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "RAFTLOCK_") {
			t.Setenv(name, "")
		}
	}
	for _, entry := range variables {
		name, value, _ := strings.Cut(entry, "=")
		t.Setenv("RAFTLOCK_"+name, value)
	}
	return embed.ConfigFromEnv()
}

func TestConfigFromEnvNeedsOneVariableOnALaptop(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, lock := range []string{"first start", "restart"} {
		cfg, err := configFrom(t, "STANDALONE=1")
		wantError(t, "read", err, nil)
		m, err := embed.Start(t.Context(), cfg)
		wantError(t, lock, err, nil)
		acquire(t, m, lock, "holder")
		wantError(t, "close", m.Close(), nil)
	}
}

func TestConfigFromEnvReadsEachVariable(t *testing.T) {
	text, file := secret.New(), filepath.Join(t.TempDir(), "secret")
	wantError(t, "write", os.WriteFile(file, []byte(text), 0o600), nil)
	for _, c := range []struct {
		variables []string
		want      embed.Config
	}{
		{
			[]string{`JOIN="a:1, b:1,"`, "STANDALONE=no", "SECRET=" + text, "EPHEMERAL=yes", "ZONE=z", "CERTIFICATE_HOSTS=x, y", "VOTERS=5", "VOTER_GRACE=1s",
				"LEAVE_TIMEOUT=1m", "AUTO_INIT=on", "INIT_PAUSE=1d", "ADVERTISE_PEER=a:1", "MEMORY=256Mi"},
			embed.Config{Join: []string{"a:1", "b:1"}, Secret: text, Ephemeral: true, Zone: "z", CertificateHosts: []string{"x", "y"}, Voters: 5, VoterGrace: time.Second,
				LeaveTimeout: time.Minute, AutoInit: true, InitPause: 24 * time.Hour, AdvertisePeer: "a:1", Memory: 256 << 20},
		},
		{
			[]string{"INITIAL_CLUSTER=n=a:1", "NAME=n", "CLUSTER_NAME=c", "DATA_DIR=d", "READMIT=1", "SECRET_FILE=" + file, "SECRET=unused",
				"LISTEN_PEER=:1", "LISTEN_CLIENT=:2", "ADVERTISE_CLIENT=a:2"},
			embed.Config{InitialCluster: map[string]string{"n": "a:1"}, Name: "n", ClusterName: "c", DataDir: "d", Readmit: true, Secret: text,
				ListenPeer: ":1", ListenClient: ":2", AdvertiseClient: "a:2"},
		},
	} {
		if got, err := configFrom(t, c.variables...); err != nil || !reflect.DeepEqual(got, c.want) {
			t.Errorf("%q gives %+v, %v", c.variables, got, err)
		}
	}
}

func TestConfigFromEnvDoesNotGuess(t *testing.T) {
	text := secret.New()
	for variables, want := range map[string]string{
		"DATA_DIR=d":                    "no mode",
		"STANDALONE=false JOIN=,":       "no mode",
		"STANDALONE=1 JOIN=a:1":         "two modes",
		"STANDALONE=maybe":              "RAFTLOCK_STANDALONE:",
		"JOIN=a:1 MEMORY=1,5GB":         "RAFTLOCK_MEMORY:",
		"MEMORY=x LEAVE_TIMEOUT=20":     "RAFTLOCK_LEAVE_TIMEOUT:",
		"JOIN=a:1 SECRET=" + text + "x": "RAFTLOCK_SECRET:",
		"JOIN=a:1 SECRET_FILE=" + text:  "name of a file",
	} {
		if _, err := configFrom(t, strings.Fields(variables)...); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), text) {
			t.Errorf("%s: %v, want %q and no secret", variables, err, want)
		}
	}
}
