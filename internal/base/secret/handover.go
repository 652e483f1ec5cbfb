package secret

import (
	"crypto/ecdh"
	"crypto/fips140"
	"crypto/hpke"
	"crypto/sha256"
)

// Instances that have generated their secret hand it to a newcomer with HPKE (RFC 9180). The size of the
// newcomer's key tells its curve. The suites and the label are part of the format of the arbiter's record.
var (
	x25519, p256  = hpke.DHKEM(ecdh.X25519()), hpke.DHKEM(ecdh.P256())
	handoverLabel = []byte("raftlock secret 1")
)

const x25519KeyBytes = 32

// NeedsP256 reports whether this process runs with GODEBUG=fips140=only, which forbids X25519.
func NeedsP256() bool { return fips140.Enforced() }

// Fingerprint tells secrets apart. It is the hash of the public key of the first one's CA.
func (k *Keyring) Fingerprint() []byte {
	sum := sha256.Sum256(k.authorities()[0].cert.RawSubjectPublicKeyInfo)
	return sum[:]
}

// A Recipient has a private key that never leaves its process.
type Recipient struct{ key hpke.PrivateKey }

// NewRecipient generates a key. It uses X25519, unless the sender or this process needs P-256.
func NewRecipient(senderNeedsP256 bool) (Recipient, error) {
	kem := x25519
	if senderNeedsP256 || NeedsP256() {
		kem = p256
	}
	key, err := kem.GenerateKey()
	return Recipient{key}, err
}

// PublicKey is for SealFor.
func (r Recipient) PublicKey() []byte { return r.key.PublicKey().Bytes() }

// SealFor encrypts a secret, so that only the Recipient with that public key can read it.
func SealFor(publicKey []byte, secret string) ([]byte, error) {
	kem := p256
	if len(publicKey) == x25519KeyBytes {
		kem = x25519
	}
	to, err := kem.NewPublicKey(publicKey)
	if err != nil {
		return nil, err
	}
	return hpke.Seal(to, hpke.HKDFSHA256(), hpke.AES256GCM(), handoverLabel, []byte(secret))
}

// Open decrypts what SealFor has returned.
func (r Recipient) Open(sealed []byte) (string, error) {
	secret, err := hpke.Open(r.key, hpke.HKDFSHA256(), hpke.AES256GCM(), handoverLabel, sealed)
	return string(secret), err
}
