package main

import (
	"os"
	"slices"

	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/certs"
)

// papersOf are the files with which a member proves who it is to one side, and
// checks who they are.
type papersOf struct{ cert, key, ca string }

func (p *papersOf) register(cmd *cobra.Command, side, whom string) {
	f := cmd.Flags()
	f.StringVar(&p.cert, side+"-cert", "", "PEM `file` with the certificate that this member shows to "+whom)
	f.StringVar(&p.key, side+"-key", "", "PEM `file` with the key of --"+side+"-cert")
	f.StringVar(&p.ca, side+"-ca", "", "PEM `file` with a CA; "+whom+" must show a certificate from it")
}

// files checks the flags and the files. With a CA, only those who have one of its
// certificates are accepted, and members dial only such.
func (p *papersOf) files(side string) (embed.TLSFiles, error) {
	files := embed.TLSFiles{Cert: p.cert, Key: p.key, CA: p.ca}
	switch {
	case files == embed.TLSFiles{}:
		return files, nil
	case p.cert == "" || p.key == "":
		return files, misuse("--%s-cert and --%s-key are both needed for TLS", side, side)
	case p.ca == "" && side == "peer": // who is accepted there can take any lock
		return files, misuse("--peer-ca is required: only a certificate from this CA makes a peer a member")
	}
	return files, checkFiles("--"+side+"-", files)
}

// checkFiles tries the files, so that an error can name the flag. The flags begin with prefix.
func checkFiles(prefix string, files client.TLSFiles) error {
	err := readFiles(prefix, files)
	names := []string{files.Cert, files.Key, files.CA}
	pipe := slices.IndexFunc(names, isPipe)
	if pipe >= 0 && (err != nil || readFiles(prefix, files) != nil) { // somebody may fill it for each read
		return misuse("%s is a pipe: give a regular file, because raftlock reads it for each connection", names[pipe])
	}
	return err
}

func isPipe(name string) bool {
	info, err := os.Stat(name)
	return err == nil && info.Mode()&os.ModeNamedPipe != 0
}

func readFiles(prefix string, files client.TLSFiles) error {
	if _, err := certs.Open(nil, certs.Files{Cert: files.Cert, Key: files.Key}, nil); err != nil {
		return misuse("read %scert and %skey: %w", prefix, prefix, err)
	}
	if _, err := certs.Open(nil, certs.Files{CA: files.CA}, nil); err != nil {
		return misuse("read %sca: %w", prefix, err)
	}
	return nil
}
