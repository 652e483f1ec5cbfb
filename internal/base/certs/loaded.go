package certs

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/internal/base/secret"
)

// loaded is a value that is parsed from files. It compares their contents, because size
// and modification time can stay the same when a file is replaced.
type loaded[T any] struct {
	names []string // none: the value stays zero
	parse func(contents [][]byte) (T, error)

	value    T
	contents [][]byte // of value
	fault    string   // the last error that refresh returned
}

// refresh reads the files, and reports whether the value has changed. It returns the
// same error only once in a row.
func (l *loaded[T]) refresh() (changed bool, err error) {
	changed, err = l.read()
	switch {
	case err == nil:
		l.fault = ""
	case err.Error() == l.fault:
		err = nil
	default:
		l.fault = err.Error()
	}
	return changed, err
}

func (l *loaded[T]) read() (changed bool, err error) {
	contents := make([][]byte, len(l.names))
	for i, name := range l.names {
		if contents[i], err = os.ReadFile(name); err != nil {
			return false, err
		}
	}
	if slices.EqualFunc(contents, l.contents, bytes.Equal) {
		return false, nil
	}
	value, err := l.parse(contents)
	if err != nil {
		return false, fmt.Errorf("%s: %w", strings.Join(l.names, " and "), err)
	}
	l.value, l.contents = value, contents
	return true, nil
}

func parsePair(contents [][]byte) (*tls.Certificate, error) {
	chain, err := parseCertificates(contents[0])
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(cleanPEM(contents[0]), cleanPEM(contents[1]))
	if err != nil {
		return nil, explainPEM(contents[1], err)
	}
	pair.Leaf = chain[0]
	return &pair, nil
}

func parseSecret(contents [][]byte) (*tls.Config, error) {
	keys, err := secret.Parse(string(contents[0]))
	if err != nil {
		return nil, err
	}
	return keys.TLS(), nil
}

func parseCAs(contents [][]byte) ([]*x509.Certificate, error) { return parseCertificates(contents[0]) }

// parseCertificates refuses a file of which only the first certificates are whole:
// somebody may be writing it.
func parseCertificates(text []byte) (list []*x509.Certificate, err error) {
	text = cleanPEM(text)
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		cert, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		list = append(list, cert)
	}
	switch {
	case len(list) == 0:
		return nil, explainPEM(text, errors.New("no certificate in PEM format"))
	case len(list) != bytes.Count(text, []byte("-----BEGIN CERTIFICATE-----")):
		return nil, errors.New("a certificate is truncated or damaged")
	}
	return list, nil
}
