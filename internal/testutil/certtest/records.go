package certtest

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"testing"
)

// HandshakeRecords encrypts a handshake message for TLS_AES_128_GCM_SHA256. keyLog is that of
// the client, which has sent some records since its handshake.
func HandshakeRecords(t testing.TB, keyLog string, sent byte, message []byte) (records []byte) {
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
