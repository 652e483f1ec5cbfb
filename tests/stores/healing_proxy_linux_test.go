package stores_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"
)

// flow is what a proxy does with the bytes of a connection.
type flow int

const (
	passing flow = iota
	stalled      // as in a partition: nothing arrives, and nobody is told
	reset        // as after a crash of the server
)

// startProxy forwards the connections of a listener until stop is called. For each one, policy
// returns a function that says what happens to it now.
func startProxy(l net.Listener, network, to string, policy func(net.Conn) func() flow) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			running.Go(func() { forward(ctx, near, network, to, policy(near)) })
		}
	})
	return func() {
		_ = l.Close() // nothing is lost
		cancel()
		running.Wait()
	}
}

func forward(ctx context.Context, near net.Conn, network, to string, now func() flow) {
	defer near.Close()
	if now() != passing {
		ignore(ctx, near, now)
		return
	}
	far, err := net.Dial(network, to)
	if err != nil {
		return
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var pumps sync.WaitGroup
	for _, way := range [][2]net.Conn{{near, far}, {far, near}} {
		pumps.Go(func() {
			defer cancel()
			for buffer := make([]byte, 16<<10); ; {
				n, err := way[0].Read(buffer)
				if !awaitPassing(ctx, now) || err != nil {
					return
				}
				if _, err := way[1].Write(buffer[:n]); err != nil {
					return
				}
			}
		})
	}
	<-ctx.Done()
	_, _ = near.Close(), far.Close() // that ends the other pump
	pumps.Wait()
}

// ignore leaves a new connection without an answer, until its dialer gives up or the stall ends.
func ignore(ctx context.Context, conn net.Conn, now func() flow) {
	for ctx.Err() == nil && now() == stalled {
		_ = conn.SetReadDeadline(time.Now().Add(500 * time.Millisecond)) // the read fails, too
		if _, err := io.Copy(io.Discard, conn); !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}

func awaitPassing(ctx context.Context, now func() flow) bool {
	for {
		if f := now(); f != stalled {
			return f == passing
		}
		select {
		case <-ctx.Done():
			return false
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func listenAt(t testing.TB, address string) net.Listener {
	l, err := net.Listen("tcp", address)
	must(t, err)
	return l
}

// socketOf returns what /proc/PID/fd calls the socket at the other end of a connection. All
// processes dial from 127.0.0.1, so the address does not say who has dialed. It asks the kernel as
// sock_diag(7) describes, because /proc/net/tcp is too slow to read for each connection.
func socketOf(conn net.Conn) (string, error) {
	const (
		sockDiagByFamily = 20
		inodeOffset      = syscall.SizeofNlMsghdr + 68 // in inet_diag_msg
	)
	from, to := conn.RemoteAddr().(*net.TCPAddr), conn.LocalAddr().(*net.TCPAddr)
	request := struct { // inet_diag_req_v2
		header              syscall.NlMsghdr
		family, protocol    uint8
		_                   [2]byte
		states              uint32
		ports               [4]byte
		source, destination [16]byte
		device              uint32
		cookie              uint64
	}{family: syscall.AF_INET, protocol: syscall.IPPROTO_TCP, states: math.MaxUint32, cookie: math.MaxUint64}
	request.header = syscall.NlMsghdr{Len: uint32(binary.Size(request)), Type: sockDiagByFamily, Flags: syscall.NLM_F_REQUEST}
	binary.BigEndian.PutUint16(request.ports[:], uint16(from.Port))
	binary.BigEndian.PutUint16(request.ports[2:], uint16(to.Port))
	copy(request.source[:], from.IP.To4())
	copy(request.destination[:], to.IP.To4())

	fd, err := syscall.Socket(syscall.AF_NETLINK, syscall.SOCK_DGRAM|syscall.SOCK_CLOEXEC, syscall.NETLINK_INET_DIAG)
	if err != nil {
		return "", err
	}
	kernel := os.NewFile(uintptr(fd), "sock_diag")
	defer kernel.Close()
	if err := binary.Write(kernel, binary.NativeEndian, request); err != nil {
		return "", err
	}
	answer := make([]byte, 4096)
	if _, err := kernel.Read(answer); err != nil {
		return "", err
	}
	if binary.NativeEndian.Uint16(answer[4:]) != sockDiagByFamily {
		return "closed", nil
	}
	return fmt.Sprintf("socket:[%d]", binary.NativeEndian.Uint32(answer[inodeOffset:])), nil
}

func ownsSocket(pid int, socket string) bool {
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	for _, fd := range descriptors {
		if target, _ := os.Readlink(fd); target == socket {
			return true
		}
	}
	return false
}
