package embed_test

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// TestFailuresSayCauseAndCure provokes the common failures of storage and handshakes.
func TestFailuresSayCauseAndCure(t *testing.T) {
	t.Parallel()
	const restore, plainPeer = "restore exactly what was lost", "give both sides the same secret or TLS settings"
	secured := func(cfg *embed.Config) { cfg.Secret = secret.New() }
	plain := func(*embed.Config) {}
	for _, tt := range []struct {
		name        string
		provoke     func(*testing.T) error
		is          error // nil if there is no such error, or for a line of the log
		cause, cure string
	}{
		{"damaged log", damaged("wal/*.wal", flip), raftlock.ErrCorrupt, ".wal: offset ", restore},
		{"truncated log", damaged("wal/*.wal", cut), raftlock.ErrCorrupt, ".wal: offset ", restore},
		{"damaged snapshot", damaged("snapshots/*.snap", flip), nil, "checksum mismatch", restore},
		{"truncated snapshot", damaged("snapshots/*.snap", cut), nil, "snapshot is truncated", restore},
		{"damaged identity", damaged("member.json", cut), raftlock.ErrCorrupt, "member.json", restore},
		{"newer format", damaged("snapshots/*.snap", renumber), raftlock.ErrUnknownFormat, "version 99", "run the newer version"},
		{"file as directory", fileAsDirectory(false), nil, syscall.ENOTDIR.Error(), "the path must lead to a directory"},
		{"file as directory with Join", fileAsDirectory(true), nil, syscall.ENOTDIR.Error(), "the path must lead to a directory"},
		{"unwritable directory", unwritableDirectory, fs.ErrPermission, "permission denied", "read and write access"},
		{"directory in use", reopened(true, "n1"), raftlock.ErrLocked, "data directory is in use", "stop the member that uses it"},
		{"another member's directory", reopened(false, "n2"), raftlock.ErrWrongCluster, `belongs to member "n1"`, "correct the names"},
		{"lost disk", lostDisk, raftlock.ErrDiskLost, "a different data directory", "raftlock member replace n2"},
		{"wrong secret", met(secured, secured, "certificate"), nil, "tls: ", "same secret"},
		{"wrong CA", met(certified(t), certified(t), "certificate"), nil, "unknown authority", "from a CA that the other trusts"},
		{"wrong secret with Join", joinedWithWrongSecret, nil, "TLS with other instances fails", "same secret"},
		{"wrong cluster", met(plain, func(cfg *embed.Config) { cfg.ClusterName = "other" }, "belongs to"), nil, "other", "the same cluster name"},
		{"TLS against plain", met(secured, plain, "TLS"), nil, "does not look like a TLS handshake", plainPeer},
		{"plain against TLS", met(plain, secured, "TLS"), nil, "closed the connection", plainPeer},
		{"client port as peer port", clientPortAsPeerPort, nil, "unknown service", "peer port, not its client port"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			err := tt.provoke(t)
			if err == nil || tt.is != nil && !errors.Is(err, tt.is) {
				t.Fatalf("got %v, want a failure that wraps %v", err, tt.is)
			}
			text := err.Error()
			t.Log(text)
			if !strings.Contains(text, tt.cause) || strings.Count(text, tt.cure) != 1 {
				t.Errorf("want the cause %q, and the cure %q once", tt.cause, tt.cure)
			}
			if strings.LastIndex(text, "raftlock: ") > 0 {
				t.Error("the prefix is not only at the start")
			}
			seen := map[string]bool{}
			for phrase := range strings.SplitSeq(text, ": ") {
				if seen[phrase] {
					t.Errorf("%q is repeated", phrase)
				}
				seen[phrase] = true
			}
		})
	}
}

func openError(cfg embed.Config) error {
	m, err := embed.Open(cfg)
	if err == nil {
		_ = m.Close()
	}
	return err
}

func flip(file []byte) []byte { file[40] ^= 0xff; return file }
func cut(file []byte) []byte  { return file[:30] }

// renumber gives a snapshot a version that no build knows.
func renumber(file []byte) []byte {
	binary.LittleEndian.PutUint32(file[8:], 99)
	binary.LittleEndian.PutUint32(file[12:], crc32.Checksum(file[:12], crc32.MakeTable(crc32.Castagnoli)))
	return file
}

// damaged changes the matching files of a member that has served, and opens it again. If the raft log
// stands in for the snapshots, the error is the one that the member logs.
func damaged(pattern string, change func([]byte) []byte) func(*testing.T) error {
	return func(t *testing.T) error {
		log := &logBook{}
		cfg := aloneConfig(t.TempDir(), log)
		m := openMember(t, cfg)
		awaitReady(t, "n1", m)
		wantError(t, "script", runScript(t.Context(), m.Client(), func(int, int64) {}), nil)
		wantError(t, "close", m.Close(), nil)
		paths, _ := filepath.Glob(filepath.Join(cfg.DataDir, pattern)) // without any, Open succeeds
		for _, path := range paths {
			file, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			wantError(t, "write", os.WriteFile(path, change(file), 0o600), nil)
		}
		return cmp.Or(openError(cfg), logged(log, "snapshot file is damaged", "err", ""))
	}
}

func fileAsDirectory(join bool) func(*testing.T) error {
	return func(t *testing.T) error {
		s := newSite(t, "n1")
		cfg := s.config("n1")
		if join {
			joinWithOwnSecret(&cfg)
		}
		wantError(t, "write", os.WriteFile(cfg.DataDir, nil, 0o600), nil)
		return openError(cfg)
	}
}

func unwritableDirectory(t *testing.T) error {
	cfg := newSite(t, "n1").config("n1")
	wantError(t, "mkdir", os.Mkdir(cfg.DataDir, 0o500), nil)
	if os.Mkdir(filepath.Join(cfg.DataDir, "probe"), 0o700) == nil {
		_ = cfg.PeerListener.Close()
		t.Skip("permissions do not bind this user")
	}
	return openError(cfg)
}

// reopened opens the directory of n1 under a name, while n1 runs or afterwards.
func reopened(running bool, name string) func(*testing.T) error {
	return func(t *testing.T) error {
		cfg := aloneConfig(t.TempDir(), &logBook{})
		m := openMember(t, cfg)
		awaitReady(t, "n1", m)
		if !running {
			wantError(t, "close", m.Close(), nil)
		}
		cfg.Name = name
		return openError(cfg)
	}
}

func lostDisk(t *testing.T) error {
	s := newSite(t, names(3)...)
	wantError(t, "close", s.start(names(3)...)["n2"].Close(), nil)
	wantError(t, "remove", os.RemoveAll(filepath.Join(s.dir, "n2")), nil)
	m := s.open("n2")
	awaitDone(t, m)
	return m.Err()
}

// met lets two members with these settings meet, and returns why the first one waits.
func met(first, second func(*embed.Config), word string) func(*testing.T) error {
	return func(t *testing.T) error {
		s := newSite(t, "n1", "n2")
		one, two := s.config("n1"), s.config("n2")
		first(&one)
		second(&two)
		openMember(t, two)
		return awaitReason(t, one, word)
	}
}

// certified gives a member a certificate from a CA of its own.
func certified(t *testing.T) func(*embed.Config) {
	config := certtest.NewCA(t, "ca").Mutual(t, "member")
	return func(cfg *embed.Config) { cfg.PeerTLS = config }
}

func joinWithOwnSecret(cfg *embed.Config) {
	cfg.Join, cfg.AdvertisePeer = slices.Collect(maps.Values(cfg.InitialCluster)), cfg.InitialCluster[cfg.Name]
	cfg.InitialCluster, cfg.Standalone, cfg.Secret = nil, false, secret.New()
}

func joinedWithWrongSecret(t *testing.T) (reason error) {
	s := newSite(t, "n1", "n2")
	s.adjust = joinWithOwnSecret
	s.open("n1")
	s.open("n2")
	eventually(t, "a reason", func() bool {
		reason = logged(s.log, "waiting for a cluster", "reason", "tls: ")
		return reason != nil
	})
	return reason
}

func clientPortAsPeerPort(t *testing.T) error {
	other := aloneConfig(t.TempDir(), &logBook{})
	other.ListenClient = "127.0.0.1:0"
	cfg := newSite(t, "n1", "n2").config("n1")
	cfg.InitialCluster["n2"] = openMember(t, other).ClientAddr()
	return awaitReason(t, cfg, "service")
}

// awaitReason opens a member, and returns the first reason with this word that it logs for its wait.
func awaitReason(t *testing.T, cfg embed.Config, word string) (reason error) {
	log := &logBook{}
	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	openMember(t, cfg)
	eventually(t, "a reason with "+word, func() bool {
		reason = logged(log, "waiting for another member", "reason", word)
		return reason != nil
	})
	return reason
}

// logged returns the first value with this word that a message has under key, or nil.
func logged(log *logBook, message, key, word string) error {
	for line := range strings.Lines(log.String()) {
		_, rest, _ := strings.Cut(line, " "+key+"=")
		quoted, _ := strconv.QuotedPrefix(rest) // Unquote fails, too
		if value, err := strconv.Unquote(quoted); err == nil && strings.Contains(line, message) && strings.Contains(value, word) {
			return errors.New(value)
		}
	}
	return nil
}
