package hostile

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"

	"github.com/raftlock/raftlock/internal/certtest"
)

// handshakeRecords encrypts a handshake message for TLS_AES_128_GCM_SHA256. keyLog is that of
// the client, which has sent some records since its handshake.
func handshakeRecords(t *testing.T, keyLog string, sent byte, message []byte) (records []byte) {
	t.Helper()
	const handshake, data = 22, 23
	var random, secret []byte
	_, line, _ := strings.Cut(keyLog, "CLIENT_TRAFFIC_SECRET_0")
	if _, err := fmt.Sscanf(line, "%x %x", &random, &secret); err != nil {
		t.Fatal(err)
	}
	derive := func(label string, size byte) []byte {
		info := slices.Concat([]byte{0, size, byte(len(label))}, []byte(label), []byte{0})
		key, _ := hkdf.Expand(sha256.New, secret, string(info), int(size)) // the sizes are valid
		return key
	}
	block, _ := aes.NewCipher(derive("tls13 key", 16))
	gcm, _ := cipher.NewGCM(block)
	for part := range slices.Chunk(message, 16_000) {
		nonce := derive("tls13 iv", 12)
		nonce[11] ^= sent
		sent++
		head := binary.BigEndian.AppendUint16([]byte{data, 3, 3}, uint16(len(part)+1+gcm.Overhead()))
		records = gcm.Seal(append(records, head...), nonce, append(part, handshake), head)
	}
	return records
}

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
	_, _ = socket.Write(handshakeRecords(t, keyLog.String(), 2, unfinished)) // the member may close meanwhile
	if _, err := io.Copy(io.Discard, socket); errors.Is(err, os.ErrDeadlineExceeded) {
		t.Error("the member keeps the message")
	}
}
