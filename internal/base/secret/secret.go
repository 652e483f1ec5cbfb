package secret

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"
	"time"
	"unicode"
	"unicode/utf16"
)

// A secret is Prefix, and then its random bytes and their checksum in hexadecimal. The checksum
// finds a typo, and refuses a text that a person has made up.
const (
	Prefix                     = "raftlock1_"
	randomBytes, checksumBytes = 32, 4
)

// New returns a random secret.
func New() string {
	random := make([]byte, randomBytes)
	_, _ = rand.Read(random) // it never fails
	return format(random)
}

func format(random []byte) string {
	sum := sha256.Sum256(random)
	return fmt.Sprintf("%s%x%x", Prefix, random, sum[:checksumBytes])
}

// Keyring has the CAs of one or more secrets. It signs with the first, and trusts all.
// Its methods may be called concurrently.
type Keyring struct{ authorities []authority }

type authority struct {
	cert   *x509.Certificate
	key    *ecdsa.PrivateKey
	tagKey []byte // see IsInstance
}

// Parse reads secrets that are separated by commas or white space. It ignores byte order marks,
// quotes, and comments from # to the end of a line.
func Parse(text string) (*Keyring, error) {
	k := &Keyring{}
	for i, one := range split(text) {
		raw, err := hex.DecodeString(strings.TrimPrefix(one, Prefix))
		if err != nil || len(raw) < randomBytes || format(raw[:randomBytes]) != one {
			return nil, fmt.Errorf("secret number %d is damaged, or is not from `raftlock secret`: a passphrase could be guessed", i+1)
		}
		ca, err := derive(raw[:randomBytes])
		if err != nil {
			return nil, fmt.Errorf("derive a CA from secret number %d: %w", i+1, err)
		}
		k.authorities = append(k.authorities, ca)
	}
	if len(k.authorities) == 0 {
		return nil, errors.New("the secret is empty: make one with `raftlock secret`")
	}
	return k, nil
}

func split(text string) (secrets []string) {
	for line := range strings.Lines(toUTF8(text)) {
		line, _, _ = strings.Cut(line, "#")
		secrets = append(secrets, strings.FieldsFunc(line, func(r rune) bool {
			return unicode.IsSpace(r) || strings.ContainsRune(",\"'\uFEFF", r)
		})...)
	}
	return secrets
}

// toUTF8 decodes the UTF-16 that `raftlock secret > file` writes in Windows PowerShell.
func toUTF8(text string) string {
	rest, isUTF16 := strings.CutPrefix(text, "\xff\xfe")
	if !isUTF16 {
		return text
	}
	units := make([]uint16, len(rest)/2)
	for i := range units {
		units[i] = uint16(rest[2*i]) | uint16(rest[2*i+1])<<8
	}
	return string(utf16.Decode(units))
}

// derive is part of the protocol: all builds must get the same keys and the same subject.
func derive(random []byte) (authority, error) {
	keys, err := hkdf.Key(sha256.New, random, nil, "raftlock CA 1", 72)
	if err != nil {
		return authority{}, err
	}
	key, err := ecdsa.ParseRawPrivateKey(elliptic.P256(), keys[:32]) // it refuses one secret in 2^32
	if err != nil {
		return authority{}, err
	}
	template := &x509.Certificate{
		Subject:   pkix.Name{CommonName: fmt.Sprintf("%s%x", caPrefix, keys[64:])},
		NotBefore: time.Unix(0, 0), NotAfter: time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC),
		IsCA: true, BasicConstraintsValid: true, MaxPathLenZero: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return authority{}, err
	}
	cert, err := x509.ParseCertificate(der)
	return authority{cert, key, keys[32:64]}, err
}
