package localsocket

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/internal/base/sockerr"
)

// A socket's name is local-HOST-RANDOM.sock. It is short, because a socket's path has at most 103 bytes.
const prefix, suffix = "local-", ".sock"

// listenWithin is how long a new socket may refuse connections, between bind and listen.
const listenWithin = time.Minute

// Listen listens in the first of the places that is private and writable. Closing the listener removes its socket.
// If somebody else removes that, Accept makes a new one.
func Listen(places []string) (net.Listener, error) {
	socket, err := listenInFirst(places)
	if err != nil {
		return nil, err
	}
	return &listener{places: places, socket: socket}, nil
}

func listenInFirst(places []string) (*net.UnixListener, error) {
	var errs []error
	for _, place := range places {
		l, err := listenIn(place)
		if err == nil {
			return l, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

func listenIn(place string) (*net.UnixListener, error) {
	if err := os.MkdirAll(place, 0o700); err != nil {
		return nil, err
	}
	if err := checkPlace(place); err != nil {
		return nil, err
	}
	removeDead(place)
	return net.ListenUnix("unix", &net.UnixAddr{Net: "unix", Name: filepath.Join(place, hostPrefix()+rand.Text()[:8]+suffix)})
}

// checkPlace keeps other users from connecting, and from posing as an instance.
func checkPlace(place string) error {
	info, err := os.Lstat(place)
	if err == nil && (!info.IsDir() || !isPrivate(info)) {
		return fmt.Errorf("%s is not a directory of this user with the mode 0700", place)
	}
	return err
}

// hostPrefix keeps machines apart that share a home directory. To each, the other's sockets seem dead.
func hostPrefix() string {
	host, _ := os.Hostname() // all machines without one have the same prefix
	return fmt.Sprintf("%s%.3x-", prefix, sha256.Sum256([]byte(host)))
}

// list returns the paths of the sockets whose names begin so.
func list(place, begin string) (paths []string) {
	if checkPlace(place) != nil {
		return nil
	}
	entries, _ := os.ReadDir(place) // it returns what it could read
	for _, entry := range entries {
		if name := entry.Name(); strings.HasPrefix(name, begin) && strings.HasSuffix(name, suffix) {
			paths = append(paths, filepath.Join(place, name))
		}
	}
	return paths
}

// removeDead removes the sockets of this machine's killed processes.
func removeDead(place string) {
	for _, path := range list(place, hostPrefix()) {
		if info, err := os.Lstat(path); err != nil || time.Since(info.ModTime()) < listenWithin {
			continue
		}
		conn, err := net.DialTimeout("unix", path, time.Second)
		if err == nil {
			_ = conn.Close() // nothing was sent
		} else if sockerr.Is(err, syscall.ECONNREFUSED) {
			_ = os.Remove(path) // if it stays, Find skips it
		}
	}
}

// Instance is a process that listens at a socket.
type Instance struct {
	Greeting
	Path string
	// Err says why there is no greeting. The process may be stopped.
	Err error
}

// Find returns the living instances in the places. ctx limits the wait for their greetings.
func Find(ctx context.Context, places []string) []Instance {
	var found []Instance
	for _, place := range places {
		for _, path := range list(place, prefix) {
			found = append(found, Instance{Path: path})
		}
	}
	var all sync.WaitGroup
	for i := range found {
		all.Go(func() {
			var conn net.Conn
			if conn, found[i].Greeting, found[i].Err = Dial(ctx, found[i].Path); conn != nil {
				_ = conn.Close() // nothing was sent
			}
		})
	}
	all.Wait()
	return slices.DeleteFunc(found, func(in Instance) bool { return isGone(in.Err) })
}

// isGone reports whether the process has ended, or is closing its socket.
func isGone(err error) bool {
	isClosing := errors.Is(err, io.EOF) || sockerr.Is(err, syscall.ECONNRESET)
	return isClosing || errors.Is(err, fs.ErrNotExist) || sockerr.Is(err, syscall.ECONNREFUSED)
}

// Dial connects to a socket that Find has returned, and reads the greeting.
func Dial(ctx context.Context, path string) (net.Conn, Greeting, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "unix", path)
	if err != nil {
		return nil, Greeting{}, err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	greeting, err := readGreeting(conn)
	if !stop() {
		err = errors.New("it does not answer")
	}
	if err != nil {
		_ = conn.Close() // err is what matters
		return nil, Greeting{}, err
	}
	return conn, greeting, nil
}
