package certs_test

import (
	"bytes"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

func open(t *testing.T, files certs.Files) (*certs.Source, *bytes.Buffer) {
	t.Helper()
	log := &bytes.Buffer{}
	source, err := certs.Open(nil, files, slog.New(slog.NewTextHandler(log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	return source, log
}

// accept lets dial talk to the server over TCP, and returns the error of the server's handshake.
func accept(t *testing.T, server *certs.Source, dial func(net.Conn)) error {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	far, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer near.Close()
		dial(near)
	}()
	_, _, err = server.Credentials(nil).ServerHandshake(far)
	far.Close()
	<-done
	return err
}

func handshake(t *testing.T, server, client *certs.Source) error {
	t.Helper()
	return accept(t, server, func(conn net.Conn) {
		_, _, _ = client.Credentials(nil).ClientHandshake(t.Context(), "127.0.0.1:1", conn) // the server's error tells
		_, _ = io.Copy(io.Discard, conn)
	})
}

func TestEachHandshakeReadsTheFiles(t *testing.T) {
	old, next := certtest.NewCA(t, "old"), certtest.NewCA(t, "next")
	serverFiles, clientFiles := old.Files(t, certtest.Leaf{Name: "n1"}), old.Files(t, certtest.Leaf{Name: "c"})
	server, _ := open(t, serverFiles)
	client, _ := open(t, clientFiles)
	for _, step := range []struct {
		name   string
		change func()
		works  bool
	}{
		{"at first", func() {}, true},
		{"the client has a new CA", func() { next.Issue(t, clientFiles, certtest.Leaf{Name: "c"}) }, false},
		{"the server trusts it", func() { certtest.Trust(t, serverFiles, old, next) }, true},
		{"the server has the new CA", func() { next.Issue(t, serverFiles, certtest.Leaf{Name: "n1"}) }, false},
		{"the client trusts it", func() { certtest.Trust(t, clientFiles, next) }, true},
		{"the server drops it", func() { certtest.Trust(t, serverFiles, old) }, false},
	} {
		step.change()
		if err := handshake(t, server, client); (err == nil) != step.works {
			t.Errorf("%s: %v", step.name, err)
		}
	}
	if got := server.Failures(); got != 3 {
		t.Errorf("%d failures are counted, want 3", got)
	}
}

func TestBrokenFilesChangeNothing(t *testing.T) {
	ca, other := certtest.NewCA(t, "ca"), certtest.NewCA(t, "other")
	for name, damage := range map[string]func(certs.Files) error{
		"an empty certificate": func(f certs.Files) error { return os.WriteFile(f.Cert, nil, 0o600) },
		"no key":               func(f certs.Files) error { return os.Remove(f.Key) },
		"the key of another":   func(f certs.Files) error { return os.Rename(ca.Files(t, certtest.Leaf{}).Key, f.Key) },
		"half of the second CA": func(f certs.Files) error {
			certtest.Trust(t, f, other, ca)
			text, err := os.ReadFile(f.CA)
			if err != nil {
				return err
			}
			return os.Truncate(f.CA, int64(len(text)-100))
		},
	} {
		files := ca.Files(t, certtest.Leaf{Name: "n1"})
		server, log := open(t, files)
		client, _ := open(t, ca.Files(t, certtest.Leaf{Name: "c"}))
		if err := damage(files); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := handshake(t, server, client); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		if strings.Count(log.String(), "cannot use") != 1 {
			t.Errorf("%s: the log says\n%s", name, log)
		}
		if _, err := certs.Open(nil, files, nil); err == nil {
			t.Errorf("%s: Open takes it", name)
		}
		ca.Issue(t, files, certtest.Leaf{Name: "repaired"})
		if got := server.Config().Certificates[0].Leaf.Subject.CommonName; got != "repaired" {
			t.Errorf("%s: after the repair, %s is in use", name, got)
		}
	}
}

func TestAProbeIsNoFailure(t *testing.T) {
	server, _ := open(t, certtest.NewCA(t, "ca").Files(t, certtest.Leaf{Name: "n1"}))
	_ = accept(t, server, func(net.Conn) {})
	_ = accept(t, server, func(c net.Conn) { _ = c.(*net.TCPConn).SetLinger(0) }) // a reset
	if got := server.Failures(); got != 0 {
		t.Errorf("%d failures after two probes", got)
	}
	_ = accept(t, server, func(c net.Conn) { _, _ = io.WriteString(c, "GET / HTTP/1.1\r\n\r\n") })
	if got := server.Failures(); got != 1 {
		t.Errorf("%d failures after a call without TLS", got)
	}
}

func TestAClientLogsThatItsCertificateHasExpired(t *testing.T) {
	ca := certtest.NewCA(t, "ca")
	server, _ := open(t, ca.Files(t, certtest.Leaf{Name: "n1"}))
	client, log := open(t, ca.Files(t, certtest.Leaf{Name: "c", Expires: time.Now().Add(-time.Hour)}))
	if err := handshake(t, server, client); err == nil || !strings.Contains(log.String(), "has expired") {
		t.Errorf("the handshake ends with %v; the log says %q", err, log)
	}
}

func TestExpiry(t *testing.T) {
	end := time.Now().Add(100 * 24 * time.Hour).Truncate(time.Second)
	ca := certtest.NewCA(t, "ca")
	files := ca.Files(t, certtest.Leaf{Name: "n1", Expires: end})
	source, log := open(t, files)
	for _, c := range []struct {
		before time.Duration
		state  certs.State
		logs   string
	}{
		{15 * 24 * time.Hour, certs.Valid, ""},
		{13 * 24 * time.Hour, certs.ExpiresSoon, "level=WARN"},
		{13*24*time.Hour - time.Minute, certs.ExpiresSoon, ""},
		{time.Minute, certs.ExpiresSoon, "level=WARN"},
		{-time.Second, certs.Expired, "level=ERROR"},
	} {
		log.Reset()
		now := end.Add(-c.before)
		expiry := source.CheckExpiry(now)
		if !expiry.At.Equal(end) || expiry.State(now) != c.state || !strings.Contains(log.String(), c.logs) || c.logs == "" && log.Len() > 0 {
			t.Errorf("%v before the end: %v, state %v, log %q", c.before, expiry.At, expiry.State(now), log)
		}
	}

	static, err := certs.Open(&tls.Config{Certificates: source.Config().Certificates}, certs.Files{}, nil)
	if err != nil || !static.Expiry().At.Equal(end) {
		t.Errorf("a certificate that is no file expires at %v: %v", static.Expiry().At, err)
	}
	ca.Issue(t, files, certtest.Leaf{Name: "n1", Expires: end.AddDate(20, 0, 0)})
	if got := source.Expiry().Describe(end); !strings.Contains(got, `"CN=ca" expires`) {
		t.Errorf("the CA expires first, but: %s", got)
	}
}

// During a change of the CA, the file has both. The new one may have the name of the old one.
func TestNewCAWithTheOldNameHidesNoExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		old := certtest.NewCA(t, "ca")
		files := old.Files(t, certtest.Leaf{Name: "n1", Expires: time.Now().AddDate(20, 0, 0)})
		source, _ := open(t, files)
		want := source.Expiry().At
		time.Sleep(time.Hour)
		certtest.Trust(t, files, old, certtest.NewCA(t, "ca"))
		if got := source.Expiry().At; !got.Equal(want) {
			t.Errorf("expires at %v, but its CA does at %v", got, want)
		}
	})
}

// Handshakes, health and metrics all read the files, and must not hang with their file system.
func TestFilesThatHangChangeNothing(t *testing.T) {
	files := certtest.NewCA(t, "old").Files(t, certtest.Leaf{Name: "n1"})
	next := certtest.NewCA(t, "new").Files(t, certtest.Leaf{Name: "n1"})
	synctest.Test(t, func(t *testing.T) {
		source, log := open(t, files)
		before, release := source.Config(), make(chan struct{})
		source.HoldCAs(release)
		if err := os.Rename(next.CA, files.CA); err != nil {
			t.Fatal(err)
		}
		if source.Config() != before || !strings.Contains(log.String(), "files timed out") {
			t.Errorf("the old configuration is not in use, or the log does not say so:\n%s", log)
		}
		begun := time.Now()
		if source.Expiry().At.IsZero() || source.Config() != before || time.Since(begun) > 0 {
			t.Errorf("later calls have waited %v, or lack the old certificate", time.Since(begun))
		}
		close(release)
		synctest.Wait()
		if source.Config() == before {
			t.Error("the new CA is not in use")
		}
	})
}

// Anybody can begin handshakes faster than a network file system answers.
func TestFloodOfHandshakesDoesNotQueueForTheFiles(t *testing.T) {
	files := certtest.NewCA(t, "ca").Files(t, certtest.Leaf{Name: "n1"})
	synctest.Test(t, func(t *testing.T) {
		const reading = 20 * time.Millisecond
		source, log := open(t, files)
		source.SlowCAs(func() { time.Sleep(reading) })
		var handshakes sync.WaitGroup
		for range 300 {
			handshakes.Go(func() { source.Config() })
			time.Sleep(reading / 4)
		}
		begun := time.Now()
		source.Expiry()
		if waited := time.Since(begun); waited > 2*reading {
			t.Errorf("a health check has waited %v", waited)
		}
		handshakes.Wait()
		time.Sleep(reading) // for a reading that nobody waits for
		synctest.Wait()
		if n := strings.Count(log.String(), "files timed out"); n > 0 {
			t.Errorf("the log says %d times that the files hang", n)
		}
	})
}

func TestFollowSecretKeepsTheLastUsableSecret(t *testing.T) {
	instance := func(text string) *certs.Source {
		keys, err := secret.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		source, err := certs.Open(keys.TLS("127.0.0.1"), certs.Files{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return source
	}
	old, next, file := secret.New(), secret.New(), filepath.Join(t.TempDir(), "secret")
	client := certs.FollowSecret(instance(old).Config(), file)
	for i, step := range []struct{ content, trusted, refused, says string }{
		{"", old, next, "the secret is empty"},
		{next, next, old, "the same secret"},
		{old[:20], next, old, "the previous credentials are still in use"},
	} {
		if err := os.WriteFile(file, []byte(step.content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := handshake(t, instance(step.trusted), client); err != nil {
			t.Errorf("step %d: %v", i, err)
		}
		_ = accept(t, instance(step.refused), func(conn net.Conn) { // the client's error tells
			if _, _, err := client.Credentials(nil).ClientHandshake(t.Context(), secret.InstanceName, conn); err == nil || !strings.Contains(err.Error(), step.says) {
				t.Errorf("step %d: the other secret gives %v, want %q", i, err, step.says)
			}
		})
	}
}

func TestProgramLearnsThatTheServiceHasAnotherSecret(t *testing.T) {
	keys, err := secret.Parse(secret.New())
	if err != nil {
		t.Fatal(err)
	}
	instance, err := certs.Open(keys.TLS("127.0.0.1"), certs.Files{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	program, _ := open(t, certtest.NewCA(t, "other").Files(t, certtest.Leaf{Name: "c"}))
	_ = accept(t, instance, func(conn net.Conn) { // the client's error tells
		_, _, err := program.Credentials(nil).ClientHandshake(t.Context(), "127.0.0.1:1", conn)
		if err == nil || !strings.Contains(err.Error(), "a secret of your own") {
			t.Errorf("got %v, want the advice to set a secret", err)
		}
	})
}

func TestRequestsShareAReadingForASecond(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := certtest.NewCA(t, "old").Files(t, certtest.Leaf{Name: "n1"})
		source, _ := open(t, files)
		old := source.Recent()
		next, err := os.ReadFile(certtest.NewCA(t, "next").Files(t, certtest.Leaf{Name: "n1"}).CA)
		if err == nil {
			err = os.WriteFile(files.CA, next, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		if time.Sleep(time.Second - 1); source.Recent() != old {
			t.Error("a request has read the files within a second")
		}
		time.Sleep(time.Nanosecond)
		release := make(chan struct{})
		source.HoldCAs(release)
		var requests sync.WaitGroup
		for range 3 { // two arrive while the first one reads
			requests.Go(func() {
				if source.Recent().ClientCAs.Equal(old.ClientCAs) {
					t.Error("a request trusts a CA that was retired a second ago")
				}
			})
		}
		synctest.Wait()
		close(release)
		requests.Wait()
	})
}
