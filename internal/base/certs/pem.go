package certs

import (
	"bytes"
	"fmt"
)

// cleanPEM undoes what editors, YAML and cat do to PEM files: byte order marks, indentation,
// and a missing line end between two blocks.
func cleanPEM(text []byte) (clean []byte) {
	text = bytes.ReplaceAll(text, []byte("\uFEFF"), nil)
	text = bytes.ReplaceAll(text, []byte("----------BEGIN"), []byte("-----\n-----BEGIN"))
	for line := range bytes.Lines(text) {
		clean = append(clean, bytes.TrimLeft(line, " \t")...)
	}
	return clean
}

// explainPEM adds the cause to the error about a file, if its text shows one.
func explainPEM(text []byte, err error) error {
	switch {
	case bytes.Contains(text, []byte("BEGIN ENCRYPTED")), bytes.Contains(text, []byte("4,ENCRYPTED")):
		return fmt.Errorf("%w: the key is encrypted: remove its passphrase with `openssl pkey -in OLD -out NEW`", err)
	case bytes.Contains(text, []byte("B\x00E\x00G\x00I\x00N")):
		return fmt.Errorf("%w: the file is UTF-16: save it as UTF-8", err)
	}
	return err
}
