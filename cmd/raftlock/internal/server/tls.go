package server

import (
	"github.com/spf13/cobra"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/embed"
)

// tlsFlags are the files with which a member proves who it is to one side, and
// checks who they are.
type tlsFlags struct{ cert, key, ca string }

func (p *tlsFlags) register(cmd *cobra.Command, side, whom string) {
	f := cmd.Flags()
	f.StringVar(&p.cert, side+"-cert", "", "PEM `file` with the certificate that this member shows to "+whom)
	f.StringVar(&p.key, side+"-key", "", "PEM `file` with the key of --"+side+"-cert")
	f.StringVar(&p.ca, side+"-ca", "", "PEM `file` with a CA; "+whom+" must show a certificate from it")
}

// files checks the flags and the files. With a CA, only those who have one of its
// certificates are accepted, and members dial only such.
func (p *tlsFlags) files(side string) (embed.TLSFiles, error) {
	files := embed.TLSFiles{Cert: p.cert, Key: p.key, CA: p.ca}
	switch {
	case files == embed.TLSFiles{}:
		return files, nil
	case p.cert == "" || p.key == "":
		return files, exit.Misuse("--%s-cert and --%s-key are both needed for TLS", side, side)
	case p.ca == "" && side == "peer": // who is accepted there can take any lock
		return files, exit.Misuse("--peer-ca is required: only a certificate from this CA makes a peer a member")
	}
	return files, connect.CheckFiles("--"+side+"-", files)
}
