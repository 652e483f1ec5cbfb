package server

import (
	"github.com/raftlock/raftlock/cmd/raftlock/internal/connect"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/embed"
)

// checkFiles checks the flags and the files of one side. With a CA, only those who have one of its
// certificates are accepted, and members dial only such.
func checkFiles(side string, files embed.TLSFiles) error {
	switch {
	case files == embed.TLSFiles{}:
		return nil
	case files.Cert == "" || files.Key == "":
		return exit.Misuse("--%s-cert and --%s-key are both needed for TLS", side, side)
	case files.CA == "" && side == "peer": // who is accepted there can take any lock
		return exit.Misuse("--peer-ca is required: members use it to authenticate each other")
	}
	return connect.CheckFiles("--"+side+"-", files)
}
