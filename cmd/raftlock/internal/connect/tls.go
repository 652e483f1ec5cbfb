package connect

import (
	"os"
	"slices"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/internal/base/certs"
)

// Certificates returns the TLS source for a result of Config, or nil without TLS. It reads the secret
// file or the certificate files again for each connection. A secret from a pipe can be read only once.
func (c *Flags) Certificates(cfg *client.Config) (*certs.Source, error) {
	if info, err := os.Stat(c.secretFile); err == nil && info.Mode().IsRegular() {
		return certs.FollowSecret(cfg.TLS, c.secretFile), nil
	}
	return certs.Open(cfg.TLS, certs.Files(cfg.TLSFiles), nil)
}

// CheckFiles tries the files, so that an error can name the flag. The flags begin with prefix.
func CheckFiles(prefix string, files client.TLSFiles) error {
	err := readFiles(prefix, files)
	names := []string{files.Cert, files.Key, files.CA}
	pipe := slices.IndexFunc(names, isPipe)
	if pipe >= 0 && (err != nil || readFiles(prefix, files) != nil) { // somebody may fill it for each read
		return exit.Misuse("%s is a pipe: use a regular file, because raftlock reads it for each connection", names[pipe])
	}
	return err
}

func isPipe(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

func readFiles(prefix string, files client.TLSFiles) error {
	if _, err := certs.Open(nil, certs.Files{Cert: files.Cert, Key: files.Key}, nil); err != nil {
		return exit.Misuse("read %scert and %skey: %w", prefix, prefix, err)
	}
	if _, err := certs.Open(nil, certs.Files{CA: files.CA}, nil); err != nil {
		return exit.Misuse("read %sca: %w", prefix, err)
	}
	return nil
}
