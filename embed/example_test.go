package embed_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

// A cluster of one member. For several instances, set InitialCluster instead of Standalone:
// examples/service in the repository does that.
func ExampleStart() {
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
