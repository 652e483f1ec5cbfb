// Package secret derives a cluster's certificates from one shared secret.
//
//	keys, err := secret.Parse(text)
//	config := keys.TLS("10.0.0.1")
//
// HKDF-SHA256 turns the secret into the P-256 key of a CA, so all who have it get the same CA.
// The keys of certificates are random. No error of this package repeats a secret.
package secret
