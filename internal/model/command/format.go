package command

import (
	"github.com/raftlock/raftlock/internal/model/codec"
)

// Format is a version of the bytes of entries, commands and results. A build reads every format
// from OldestFormat to NewestFormat, and a leader writes only NewestFormat.
type Format uint8

const (
	OldestFormat Format = 1
	NewestFormat Format = codec.NewestFormat
)

// The formats that brought something which code outside the lock table must know about.
// statemachine.go lists the table's own rules.
const (
	BytesLimit     Format = 2 // what the table keeps is bounded in bytes
	TracksDelivery Format = 2 // a grant whose caller never got the answer expires early

	Quotas Format = 3 // a command can carry the limits of its identity
	Shares Format = 3 // commands have a weight and a limit, results a floor

	Askers Format = 4 // a command can name its asker

	Doubts Format = 5 // a recovery marks the leases that it cannot vouch for; entries are as in format 4
)

// Has reports whether a rule holds for entries of a format.
func (v Format) Has(rule Format) bool { return v >= rule }
