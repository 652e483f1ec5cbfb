// Command dataset writes and verifies the stored clusters of make compat (see tools/compat).
//
//	dataset write DIR    fills three members, lists their locks in a file, and exits uncleanly
//	dataset verify DIR   opens the members, and compares each with that file
//
// It must compile in the oldest commit whose data is stored, so it uses only that commit's API.
// The exceptions are join.go, recovery.go, groups.go and sticky.go, which add commands for later commits.
package main

import (
	"context"
	"log"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/embed"
)

var names = []string{"n1", "n2", "n3"}

var commands = map[string]func(context.Context, string){"write": write, "verify": verify}

func main() {
	log.SetFlags(0)
	time.Local = time.UTC // the list must be the same in every time zone
	require(len(os.Args) == 3 && commands[os.Args[1]] != nil, "usage: dataset write|verify DIR")
	time.AfterFunc(3*time.Minute, func() { log.Fatal("timed out") })
	commands[os.Args[1]](context.Background(), os.Args[2])
}

func require(ok bool, format string, args ...any) {
	if !ok {
		log.Panicf(format, args...)
	}
}

func check(err error) { require(err == nil, "%v", err) }

func must[T any](v T, err error) T {
	check(err)
	return v
}

// start opens the members on free ports, and waits until they serve.
func start(dir string, snapshots raftlock.Snapshots) (members []*embed.Member) {
	cluster, listeners := map[string]string{}, map[string]net.Listener{}
	for _, name := range names {
		listeners[name] = must(net.Listen("tcp", "127.0.0.1:0"))
		cluster[name] = listeners[name].Addr().String()
	}
	for _, name := range names {
		members = append(members, must(embed.Open(embed.Config{
			Name: name, DataDir: filepath.Join(dir, name), InitialCluster: cluster, PeerListener: listeners[name], Snapshots: snapshots,
		})))
	}
	for i, m := range members {
		select {
		case <-m.Ready():
		case <-m.Done():
			log.Fatalf("%s ended: %v", names[i], m.Err())
		}
	}
	return members
}
