package embed_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// startInstance is the program of docs/guides/other-setups.md.
func startInstance(ctx context.Context, name, dir, list, peerAddr, clientAddr, secret string) (*embed.Member, error) {
	members, err := embed.ParseCluster(list) // "n1=10.0.0.1:7101,n2=10.0.0.2:7101,n3=10.0.0.3:7101"
	if err != nil {
		return nil, err
	}
	return embed.Start(ctx, embed.Config{
		Name:           name, // differs: "n1", "n2", …
		DataDir:        dir,  // must survive restarts
		InitialCluster: members,
		ListenPeer:     peerAddr,   // ":7101", for the other members
		ListenClient:   clientAddr, // ":7001", for remote programs and the command
		Secret:         secret,     // the output of "raftlock secret", the same on all
		ServeMembers:   true,       // allows the command "raftlock member"
		Logger:         slog.Default(),
	})
}

// connectToFixedMembers is the remote program of that page.
func connectToFixedMembers(endpoints []string) (client.RaftLockClient, error) {
	return client.NewRaftLockClient(client.Config{
		Endpoints: endpoints, // "10.0.0.1:7001", "10.0.0.2:7001", "10.0.0.3:7001"
		TLSFiles:  client.TLSFiles{Cert: "reports.pem", Key: "reports.key", CA: "reports.ca.pem"},
	})
}

// The remote program works at the client ports. At a peer port, or without TLS, its error names the cure.
func TestRemoteProgramOfFixedMembers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	key, peers, ports := secret.New(), make([]string, 3), make([]string, 3)
	for i := range peers {
		peers[i], ports[i] = testport.Reserve(t), testport.Reserve(t)
	}
	var starts sync.WaitGroup
	for i := range peers {
		dir := t.TempDir()
		starts.Go(func() {
			member, err := startInstance(ctx, fmt.Sprint("n", i+1), dir, fmt.Sprintf("n1=%s,n2=%s,n3=%s", peers[0], peers[1], peers[2]), peers[i], ports[i], key)
			if err != nil {
				t.Error(err)
				return
			}
			t.Cleanup(func() { _ = member.Close() })
		})
	}
	starts.Wait()
	t.Chdir(t.TempDir())
	writeCertificate(t, key)

	for _, c := range []struct {
		connect func([]string) (client.RaftLockClient, error)
		at      []string
		cure    string
	}{
		{connectToFixedMembers, ports, ""},
		{connectToFixedMembers, peers, "its client port, not its peer port"},
		{func(at []string) (client.RaftLockClient, error) { return client.NewRaftLockClientBuilder(at).Build() }, ports, "pass it as Config.TLSFiles"},
	} {
		locks, err := c.connect(c.at)
		if err != nil {
			t.Fatal(err)
		}
		err = client.DoWithLock(ctx, locks, "report", "reports", patience, func(context.Context) error { return nil })
		if _ = locks.Close(); (err == nil) != (c.cure == "") || !strings.Contains(fmt.Sprint(err), c.cure) {
			t.Errorf("got %v, want %q", err, c.cure)
		}
	}
}

// writeCertificate does what "raftlock cert reports" does.
func writeCertificate(t *testing.T, key string) {
	keys, err := secret.Parse(key)
	if err != nil {
		t.Fatal(err)
	}
	files, err := keys.Client("reports", time.Now().Add(time.Hour))
	if err = errors.Join(err, os.WriteFile("reports.pem", files.Cert, 0o600), os.WriteFile("reports.key", files.Key, 0o600), os.WriteFile("reports.ca.pem", files.CA, 0o600)); err != nil {
		t.Fatal(err)
	}
}

// Three members and one client have one configuration, and see the same locks.
func TestFixedMembersWithCertificateFiles(t *testing.T) {
	t.Parallel()
	ca := certtest.NewCA(t, "ca")
	peers := []string{testport.Reserve(t), testport.Reserve(t), testport.Reserve(t), testport.Reserve(t)}
	members := map[string]string{"n1": peers[0], "n2": peers[1], "n3": peers[2]}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	instances := make([]*embed.Member, len(peers))
	var starts sync.WaitGroup
	for i, peer := range peers {
		name := fmt.Sprint("n", i+1)
		dir, clientAddr, files := t.TempDir(), testport.Reserve(t), ca.Files(t, certtest.Leaf{Name: name})
		starts.Go(func() {
			instance, err := embed.Start(ctx, embed.Config{
				Name: name, DataDir: dir, InitialCluster: members, ListenPeer: peer, ListenClient: clientAddr,
				PeerTLSFiles: embed.TLSFiles(files), ClientTLSFiles: embed.TLSFiles(files),
			})
			if err != nil {
				t.Errorf("%s: %v", name, err)
				return
			}
			instances[i] = instance
		})
	}
	starts.Wait()
	for _, instance := range instances {
		if instance != nil {
			defer instance.Close()
		}
	}
	if t.Failed() {
		return
	}
	if !instances[2].IsMember() || instances[3].IsMember() {
		t.Error("n3 must be a member, and n4 a client")
	}
	err := client.Do(ctx, instances[3].Client(), "invoices", func(context.Context, int64) error {
		if lockInfo(t, instances[0], "invoices").OwnerID != "n4" {
			t.Error("n1 does not see the lock of n4")
		}
		return nil
	}, client.WithClientID("n4"), client.WithTTL(patience))
	if err != nil {
		t.Error(err)
	}
}
