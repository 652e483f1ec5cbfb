package embed_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

// A snapshot that turns out damaged when a peer needs it is taken anew, by a
// leader that is otherwise idle.
func TestDamagedSnapshotIsReplaced(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(file []byte) []byte{
		"a flipped bit": func(file []byte) []byte { file[len(file)/2] ^= 1; return file },
		"an empty file": func([]byte) []byte { return nil },
	} {
		t.Run(name, func(t *testing.T) { damagedSnapshotIsReplaced(t, damage) })
	}
}

func damagedSnapshotIsReplaced(t *testing.T, damage func(file []byte) []byte) {
	t.Parallel()
	s := newSite(t, "n1", "n2", "n3")
	s.adjust = func(cfg *embed.Config) {
		cfg.Snapshots = raftlock.Snapshots{MinLogBytes: 64 << 10, KeepLogBytes: 1 << 10}
	}
	members := s.start("n1", "n2", "n3")
	if err := members["n3"].Close(); err != nil {
		t.Fatal(err)
	}
	cl := members["n1"].Client()
	metadata := map[string]string{}
	for i := range 4 {
		metadata[fmt.Sprint(i)] = strings.Repeat("v", 256)
	}
	for i := range 100 { // enough for one snapshot, and too little for a second
		if _, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprint("l", i), ClientID: "me", TTL: time.Hour, Metadata: metadata}); err != nil {
			t.Fatal(err)
		}
	}
	damaged := 0
	for _, name := range []string{"n1", "n2"} {
		eventually(t, name+" has taken a snapshot", func() bool { return s.log.says("snapshot taken", "member="+name) })
		files, err := filepath.Glob(filepath.Join(s.dir, name, "snap*", "*.snap"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(file, damage(b), 0o600); err != nil {
				t.Fatal(err)
			}
			damaged++
		}
	}
	if damaged == 0 {
		t.Fatal("there are no snapshots")
	}
	back := s.open("n3")
	select {
	case <-back.Ready():
	case <-time.After(30 * time.Second):
		t.Fatalf("it does not catch up: %s", s.log)
	}
	if !bytes.Contains([]byte(fmt.Sprint(s.log)), []byte("does not read back")) {
		t.Error("nobody was told")
	}
}
