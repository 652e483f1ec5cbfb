package embed_test

import (
	"crypto/tls"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/raftlock/raftlock/embed"
)

// A stranger can make each handshake cost 100 ms. Hundreds at a time would starve the member.
func TestHandshakesOfAHostTakeTurns(t *testing.T) {
	const strangers = 8
	var begun, computing atomic.Int32
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", Standalone: true, DataDir: t.TempDir(), ListenClient: "127.0.0.1:0",
		ClientTLS: &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) {
			begun.Add(1)
			defer computing.Add(-1)
			if computing.Add(1) > 1 {
				t.Error("two handshakes of one host compute at a time")
			}
			for range 2000 {
				runtime.Gosched()
			}
			return nil, errors.New("refused")
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	var dials sync.WaitGroup
	for range strangers {
		dials.Go(func() { _, _ = tls.Dial("tcp", m.ClientAddr(), &tls.Config{ServerName: "n1"}) }) // it is refused
	}
	if dials.Wait(); begun.Load() == 0 {
		t.Error("no handshake has had a turn")
	}
}
