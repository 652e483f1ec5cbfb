package hostile

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// After its handshake, TLS still collects a certificate message of 256 KiB before it refuses it.
// A client needs no certificate for that.
func TestUnfinishedTLSMessageEndsTheConnection(t *testing.T) {
	ca := certtest.NewCA(t, "CA")
	m := openMember(t, ca.OneSided(t, "n1"), grpc.KeepaliveParams(keepalive.ServerParameters{Time: time.Hour}))
	var keyLog bytes.Buffer
	config := clientTLS(ca)
	config.KeyLogWriter = &keyLog
	socket := dial(t, m)
	conn := tls.Client(socket, config)
	if err := greetOver(conn); err != nil {
		t.Fatal(err)
	}
	if conn.ConnectionState().CipherSuite != tls.TLS_AES_128_GCM_SHA256 {
		t.Skip("this machine prefers another cipher")
	}
	unfinished := append([]byte{11, 4, 0, 0}, make([]byte, 250<<10)...)
	_, _ = socket.Write(certtest.HandshakeRecords(t, keyLog.String(), 2, unfinished)) // the member may close meanwhile
	if _, err := io.Copy(io.Discard, socket); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the member keeps the message")
	}
}
