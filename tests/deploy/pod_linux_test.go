package deploy

// This file is the program of a pod. make upgrade also compiles it with an older version of
// the module, so it must not use other test files, or anything new.

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

// patience is long enough for an overloaded machine.
const patience = 2 * time.Minute

// A pod with Join replaces these.
var (
	configure = func(*embed.Config) {}
	serve     = work
)

func TestMain(m *testing.M) {
	if os.Getenv("POD_NAME") == "" {
		os.Exit(m.Run())
	}
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: dialNameServer}
	if err := runPod(os.Getenv("POD_NAME"), os.Getenv("POD_IP")); err != nil {
		fmt.Println("failed:", err)
		os.Exit(1)
	}
}

// runPod is a service with one configuration for all its instances. It works until it reads
// a line, and ends when its input is closed. It prints what it has done.
func runPod(name, ip string) error {
	members, err := embed.ParseCluster(os.Getenv("MEMBERS"))
	if err != nil {
		return err
	}
	working, finish := context.WithCancel(context.Background())
	running, end := context.WithCancel(context.Background())
	go func() {
		input := bufio.NewReader(os.Stdin)
		_, _ = input.ReadString('\n') // or it is closed
		finish()
		_, _ = io.Copy(io.Discard, input)
		end()
	}()
	cfg := embed.Config{
		Name: name, DataDir: name, InitialCluster: members, Insecure: true, ServeMembers: true,
		ListenPeer:      net.JoinHostPort(ip, os.Getenv("PEER_PORT")),
		ListenClient:    net.JoinHostPort(ip, os.Getenv("CLIENT_PORT")),
		AdvertiseClient: net.JoinHostPort(name+".test.", os.Getenv("CLIENT_PORT")),
		RequestTimeout:  patience, TickInterval: 25 * time.Millisecond, Logger: slog.Default(),
	}
	configure(&cfg)
	member, err := embed.Start(running, cfg)
	if err != nil {
		return err
	}
	if err := serve(working, member.Client(), name); err != nil {
		return err
	}
	fmt.Println("idle")
	select {
	case <-running.Done():
	case <-member.Done():
		return member.Err()
	}
	_ = member.Close() // on a busy machine it may give up waiting
	return nil
}

// work holds a lock of its own all the time, and takes one that all pods want, until ctx ends.
func work(ctx context.Context, locks client.RaftLockClient, name string) error {
	options := []client.HoldOption{client.WithTTL(patience), client.WithWait(patience)}
	if err := keep(locks, name); err != nil {
		return err
	}
	return client.Do(context.Background(), locks, "own/"+name, func(held context.Context, _ int64) error {
		for ; ctx.Err() == nil; <-time.After(50 * time.Millisecond) {
			if err := client.Do(held, locks, "shared", count, options...); err != nil {
				return err
			}
			fmt.Println("worked")
		}
		return nil
	}, options...)
}

// keep takes a lock at a pod's first start, and shows at each later one that it is still held.
func keep(locks client.RaftLockClient, name string) error {
	ctx, lock, file := context.Background(), "kept/"+name, name+".token"
	if text, err := os.ReadFile(file); err == nil {
		token, _ := strconv.ParseInt(string(text), 10, 64) // 0 is refused
		_, err = locks.Renew(ctx, &client.RenewRequest{LockID: lock, ClientID: name, Version: token, NewTTL: time.Hour})
		return err
	}
	got, err := locks.Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: name, TTL: time.Hour})
	if err != nil {
		return err
	}
	return os.WriteFile(file, fmt.Append(nil, got.Lock.Version), 0o600)
}

// count fails if another pod is in it, or was with a greater token.
func count(_ context.Context, token int64) error {
	if err := os.Mkdir("inside", 0o700); err != nil {
		return fmt.Errorf("two holders: %w", err)
	}
	text, _ := os.ReadFile("last") // the first holder finds none
	if last, _ := strconv.ParseInt(string(text), 10, 64); token <= last {
		return fmt.Errorf("token %d after %d", token, last)
	}
	return errors.Join(os.WriteFile("last", fmt.Append(nil, token), 0o600), os.Remove("inside"))
}

// dialNameServer is a name server in this process. The addresses of NAME.test are in the file
// hosts/NAME.test.
func dialNameServer(context.Context, string, string) (net.Conn, error) {
	near, far := net.Pipe()
	go func() {
		defer far.Close()
		var size uint16
		if binary.Read(far, binary.BigEndian, &size) != nil {
			return
		}
		query := make([]byte, size)
		if _, err := io.ReadFull(far, query); err == nil {
			answer := answerTo(query)
			_, _ = far.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...)) // the resolver may have gone
		}
	}()
	return near, nil
}

// answerTo answers a DNS query (RFC 1035, 4.1).
func answerTo(query []byte) []byte {
	var labels []string
	at := 12 // behind the header
	for ; query[at] != 0; at += 1 + int(query[at]) {
		labels = append(labels, string(query[at+1:at+1+int(query[at])]))
	}
	wantsIPv4 := binary.BigEndian.Uint16(query[at+1:]) == 1
	answer := append([]byte{query[0], query[1], 0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[12:at+5]...)
	text, _ := os.ReadFile(filepath.Join("hosts", strings.Join(labels, ".")))
	switch ips := strings.Fields(string(text)); {
	case len(ips) == 0:
		answer[3] |= 3 // no such name
	case wantsIPv4:
		answer[7] = byte(len(ips))
		for _, ip := range ips {
			answer = append(append(answer, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4), net.ParseIP(ip).To4()...)
		}
	}
	return answer
}
