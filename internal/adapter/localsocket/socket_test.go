//go:build !windows

package localsocket

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testwait"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// newPlace is shorter than t.TempDir, which can be too long for a socket.
func newPlace(t *testing.T) string {
	place, err := os.MkdirTemp("", "")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(place)) })
	return place
}

func listen(t *testing.T, places ...string) *net.UnixListener {
	t.Helper()
	l, err := Listen(places)
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l.(*listener).current()
}

// greet answers all connections until l is closed.
func greet(l net.Listener, g Greeting) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		_ = errors.Join(g.Send(conn), conn.Close())
	}
}

func TestPlaceThatOthersCanEnterIsNotUsed(t *testing.T) {
	open, link := newPlace(t), filepath.Join(newPlace(t), "link")
	go greet(listen(t, open), Greeting{Instance: "exposed"})
	must(t, errors.Join(os.Chmod(open, 0o711), os.Symlink(newPlace(t), link)))
	unusable := []string{open, link}
	if os.Geteuid() == 0 {
		foreign := newPlace(t)
		go greet(listen(t, foreign), Greeting{Instance: "stranger"})
		must(t, os.Chown(foreign, 65534, 65534))
		unusable = append(unusable, foreign)
	}
	if _, err := Listen(unusable); err == nil || !strings.Contains(err.Error(), "0700") {
		t.Fatalf("Listen: %v", err)
	}
	if found := Find(t.Context(), unusable); len(found) > 0 {
		t.Errorf("found %+v", found)
	}
}

func TestListenSkipsPlacesThatCannotHoldASocket(t *testing.T) {
	file, long := filepath.Join(newPlace(t), "file"), filepath.Join(newPlace(t), strings.Repeat("x", 110))
	must(t, os.WriteFile(file, nil, 0o600))
	places := []string{filepath.Join(file, "below"), long, filepath.Join(newPlace(t), "new")}
	l := listen(t, places...)
	go greet(l, Greeting{Instance: "a"})
	if found := Find(t.Context(), places); len(found) != 1 || found[0].Instance != "a" {
		t.Errorf("found %+v", found)
	}
	must(t, l.Close())
	if left := list(places[2], prefix); len(left) > 0 {
		t.Errorf("Close has left %v", left)
	}
}

func TestDeadSocketsAreSkippedAndLaterRemoved(t *testing.T) {
	place, longAgo := newPlace(t), time.Now().Add(-time.Hour)
	dead := func() string {
		l := listen(t, place)
		l.SetUnlinkOnClose(false)
		must(t, l.Close())
		return l.Addr().String()
	}
	living := listen(t, place)
	go greet(living, Greeting{Instance: "living"})
	old, young, otherHost := dead(), dead(), filepath.Join(place, prefix+"other-X"+suffix)
	must(t, os.Rename(dead(), otherHost))
	for _, path := range []string{old, otherHost, living.Addr().String()} {
		must(t, os.Chtimes(path, longAgo, longAgo))
	}
	if found := Find(t.Context(), []string{place}); len(found) != 1 || found[0].Instance != "living" {
		t.Errorf("found %+v", found)
	}
	listen(t, place)
	for path, stays := range map[string]bool{old: false, young: true, otherHost: true, living.Addr().String(): true} {
		if _, err := os.Lstat(path); (err == nil) != stays {
			t.Errorf("%s should stay (%v), and has %v", path, stays, err)
		}
	}
}

func TestStoppedProcessIsFoundWithAnError(t *testing.T) {
	place := newPlace(t)
	listen(t, place)
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if found := Find(ctx, []string{place}); len(found) != 1 || found[0].Err == nil {
		t.Errorf("found %+v", found)
	}
}

func TestDeletedSocketIsFoundAgain(t *testing.T) {
	place := newPlace(t)
	l, err := Listen([]string{place})
	must(t, err)
	go greet(l, Greeting{Instance: "web-1"})
	must(t, os.RemoveAll(place))
	testwait.Until(t, 90*time.Second, 20*time.Millisecond, "the command finds the instance", func() bool {
		found := Find(t.Context(), []string{place})
		return len(found) == 1 && found[0].Instance == "web-1"
	})
	must(t, l.Close())
	if left := list(place, prefix); len(left) > 0 {
		t.Errorf("it has left %v", left)
	}
}
