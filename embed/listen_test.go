package embed_test

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"

	"github.com/raftlock/raftlock/embed"
)

// lateDNS replaces the resolver of the process, so its test must not be parallel. It knows no
// name until published is set. Then each name is 127.0.0.1.
func lateDNS(t *testing.T) (published *atomic.Bool) {
	published = new(atomic.Bool)
	before := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = before })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		near, far := net.Pipe()
		go answerQuery(far, published.Load())
		return near, nil
	}}
	return published
}

func answerQuery(conn net.Conn, known bool) {
	defer conn.Close()
	var size uint16
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	var m dnsmessage.Message
	if query, _ := io.ReadAll(io.LimitReader(conn, int64(size))); m.Unpack(query) != nil {
		return
	}
	m.Response, m.Authoritative = true, true
	if q := m.Questions[0]; !known {
		m.RCode = dnsmessage.RCodeNameError
	} else if q.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{
			Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}, Body: &dnsmessage.AResource{A: [4]byte{127, 0, 0, 1}},
		}}
	}
	answer, _ := m.Pack()
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(answer))), answer...)) // the resolver may have gone
}

// startAside calls Start, and sends its error. The member is closed at the end of the test.
func startAside(ctx context.Context, t *testing.T, cfg embed.Config) <-chan error {
	ended := make(chan error, 1)
	go func() {
		m, err := embed.Start(ctx, cfg)
		if err == nil {
			t.Cleanup(func() { _ = m.Close() })
		}
		ended <- err
	}()
	return ended
}

func TestStartWaitsForItsOwnNameAndThoseOfPeers(t *testing.T) {
	published := lateDNS(t)
	s := newSite(t, "n1", "n2")
	s.adjust = func(cfg *embed.Config) {
		cfg.Insecure = true
		for name, addr := range cfg.InitialCluster {
			cfg.InitialCluster[name] = strings.Replace(addr, "127.0.0.1", name+".test", 1)
		}
	}
	own := s.config("n1")
	_ = own.PeerListener.Close()
	own.PeerListener = nil
	first, second := startAside(t.Context(), t, own), startAside(t.Context(), t, s.config("n2"))
	eventually(t, "both name the host", func() bool {
		return s.log.says("waiting for DNS", "name=n1.test") && s.log.says("member=n2", "lookup n1.test")
	})
	published.Store(true)
	if err := errors.Join(<-first, <-second); err != nil {
		t.Fatal(err)
	}
}

func TestStartNamesTheHostWhenItsContextEnds(t *testing.T) {
	lateDNS(t)
	log := &logBook{}
	cfg := aloneConfig(t.TempDir(), log)
	cfg.ListenClient, cfg.Insecure = "late.test:0", true
	ctx, cancel := context.WithCancel(t.Context())
	ended := startAside(ctx, t, cfg)
	eventually(t, "the start waits", func() bool { return log.says("name=late.test") })
	cancel()
	if err := <-ended; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), `DNS cannot resolve "late.test"`) {
		t.Errorf("Start: %v", err)
	}
	cfg.ListenClient = "127.0.0.1:no-such-port"
	if err := <-startAside(t.Context(), t, cfg); err == nil || !strings.Contains(err.Error(), "no-such-port") {
		t.Errorf("Start with a wrong port: %v", err)
	}
}
