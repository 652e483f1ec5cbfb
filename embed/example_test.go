package embed_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

// Three instances with Join find each other, and share their locks. Here they run in one process.
// In production, each has its own process, and Join is one DNS name.
func ExampleStart_join() {
	dir, err := os.MkdirTemp("", "locks")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	var listeners []net.Listener
	var addresses []string
	for range 3 {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			log.Fatal(err)
		}
		listeners, addresses = append(listeners, listener), append(addresses, listener.Addr().String())
	}

	ctx, members := context.Background(), make([]*embed.Member, 3)
	var starts sync.WaitGroup
	for i, listener := range listeners {
		starts.Go(func() {
			member, err := embed.Start(ctx, embed.Config{
				Join:         addresses,
				Secret:       os.Getenv("RAFTLOCK_SECRET"), // from "raftlock secret"; optional on loopback
				DataDir:      filepath.Join(dir, strconv.Itoa(i)),
				PeerListener: listener,
				// In production, leave these two out, and run "raftlock init" once.
				AutoInit: true, InitPause: time.Millisecond,
			})
			if err != nil {
				log.Fatal(err)
			}
			members[i] = member
		})
	}
	starts.Wait()
	for _, member := range members {
		defer member.Close()
	}

	err = client.Do(ctx, members[0].Client(), "invoices", func(ctx context.Context, token int64) error {
		_, err := client.Hold(ctx, members[1].Client(), "invoices", client.NoWait())
		fmt.Println("another instance is refused:", errors.Is(err, client.ErrLockHeld))
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: another instance is refused: true
}

// Standalone makes a cluster of one instance, for a laptop.
func ExampleStart_standalone() {
	dir, err := os.MkdirTemp("", "locks") // a real service keeps its directory
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	ctx := context.Background()
	member, err := embed.Start(ctx, embed.Config{Name: "n1", DataDir: dir, Standalone: true})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()

	err = client.Do(ctx, member.Client(), "invoices", func(ctx context.Context, token int64) error {
		fmt.Println("writing invoices")
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}
	// Output: writing invoices
}

// Open does not wait for the cluster, so the service can do other work meanwhile.
func ExampleOpen() {
	dir, err := os.MkdirTemp("", "locks") // a real service keeps its directory
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)

	member, err := embed.Open(embed.Config{Name: "n1", DataDir: dir, Standalone: true})
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()

	select {
	case <-member.Ready():
		fmt.Println("ready")
	case <-member.Done():
		fmt.Println(member.Err())
	}
	// Output: ready
}

// The result is a value for Config.InitialCluster.
func ExampleParseCluster() {
	members, err := embed.ParseCluster("n1=10.0.0.1:7101,n2=10.0.0.2:7101,n3=10.0.0.3:7101")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(members)
	// Output: map[n1:10.0.0.1:7101 n2:10.0.0.2:7101 n3:10.0.0.3:7101]
}

// The same program runs standalone in development, and with RAFTLOCK_JOIN in production.
func ExampleConfigFromEnv() {
	os.Setenv("RAFTLOCK_STANDALONE", "true") // normally set outside the program
	defer os.Unsetenv("RAFTLOCK_STANDALONE")

	cfg, err := embed.ConfigFromEnv()
	if err != nil {
		log.Fatal(err)
	}
	if cfg.DataDir, err = os.MkdirTemp("", "locks"); err != nil { // fields override the environment
		log.Fatal(err)
	}
	defer os.RemoveAll(cfg.DataDir)
	member, err := embed.Start(context.Background(), cfg)
	if err != nil {
		log.Fatal(err)
	}
	defer member.Close()
	fmt.Println(member.Name(), "is ready")
	// Output: standalone is ready
}
