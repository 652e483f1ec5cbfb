package settings

import (
	"slices"
	"strings"
	"testing"
)

func TestWarningsNameWhatWasMeant(t *testing.T) {
	for name, meant := range map[string]string{
		"DATADIR": "DATA_DIR", "JION": "JOIN", "POLICY_FILE": "POLICY", "EMPHEMERAL": "EPHEMERAL", "ENDPOINT": "ENDPOINTS", "SECRETS": "SECRET", "MAX_TLL": "MAX_TTL",
		"ARBITER_GRACE_PERIOD": "ARBITER_GRACE", "ARBITER_TIMEOUT": "ARBITER", "ARBITER_NAME": "ARBITER", "ARBITER_URL": "ARBITER",
		"JOIN_SERVICE_HOST": "", "JOIN_SERVICE_PORT_PEER": "", "JOIN_PORT_7101_TCP_ADDR": "",
		"LONG": "", "PEER_PORT": "", "SERVICE_HOST": "", "TOKEN": "", "SECRET": "", "MY_OWN_THING": "",
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv(prefix+name, "hunter2")
			about := slices.DeleteFunc(Warnings(), func(w string) bool { return !strings.Contains(w, prefix+name+`"`) })
			said := strings.Join(about, "\n")
			if (meant == "") != (said == "") || meant != "" && !strings.HasSuffix(said, prefix+meant+"?") || strings.Contains(said, "hunter2") {
				t.Errorf("the warning is %q, want one with %q", said, meant)
			}
		})
	}
}

func TestTrailingCommentCausesAWarning(t *testing.T) {
	for entry, want := range map[string]bool{
		"DATA_DIR=/hunter2  # the volume": true, `DATA_DIR="/hunter2" # the volume`: true, "CA=hunter2\t#ours\r": true,
		"NAME=a # hunter2": true, "CLUSTER_NAME='hunter2' # not 'b'": true, "ZONE= # hunter2": true, "VOTERS=3 # or 5": true,
		"DATA_DIR=/disk#2": false, `DATA_DIR="/disk #2"`: false, "NAME='web #2'": false, "NAME=#2": false,
		"SECRET=hunter2 # new": false, "LOCK=order #2": false, "MY_OWN_THING=a # b": false,
	} {
		t.Run(entry, func(t *testing.T) {
			name, value, _ := strings.Cut(prefix+entry, "=")
			t.Setenv(name, value)
			said := strings.Join(Warnings(), "\n")
			if strings.Contains(said, name+` ends in a "# comment"`) != want || strings.Contains(said, "hunter2") {
				t.Errorf("the warnings are %q; want one of a comment: %v", said, want)
			}
		})
	}
}

func TestZeroThatMeansTheDefaultCausesAWarning(t *testing.T) {
	for entry, want := range map[string]bool{
		"ARBITER_GRACE=0": true, `ARBITER_GRACE="0s"`: true, "VOTER_GRACE=0": true, "LEAVE_TIMEOUT=0m\r": true,
		"ARBITER_GRACE=10s": false, "INIT_PAUSE=0": false,
	} {
		t.Run(entry, func(t *testing.T) {
			name, value, _ := strings.Cut(prefix+entry, "=")
			t.Setenv(name, value)
			if said := strings.Join(Warnings(), "\n"); strings.Contains(said, name+" is 0") != want {
				t.Errorf("the warnings are %q; want one of a zero: %v", said, want)
			}
		})
	}
}
