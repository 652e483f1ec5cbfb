package arbitration

import (
	"context"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/join/contacts"
	"github.com/raftlock/raftlock/internal/join/liverecovery"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// Host is all that a Keeper may ask of its instance. The last five methods wait for the goroutine that owns the disk.
type Host interface {
	// Self returns a copy of what the instance knows now.
	Self() Self
	// Update calls a function under the instance's lock. It keeps the changes to State and Stored, and drops all others.
	Update(func(*Self))
	// Stretch lengthens a timeout while this process or its leader is busy.
	Stretch(time.Duration) time.Duration
	// Contacts lists the instances that were heard lately.
	Contacts() []contacts.Contact
	// Hurry makes the instance's next turn begin now.
	Hurry()
	// ChooseAddress lets the instance choose the network on which it reaches the record's writer. The record may be nil.
	ChooseAddress(context.Context, *mandate.Record)
	// FindSurvivors asks the other instances which logs they have.
	FindSurvivors() []liverecovery.Survivor

	// StoppedLog returns the node and the last index of a log whose node does not run, or zeros.
	StoppedLog() (node, index uint64)
	// StoreGeneration makes the generation of a seat durable, unless that seat has ended.
	StoreGeneration(*Seat, int64) (kept bool, _ error)
	// StopForTakeover stops the node, so that its log is final. It returns nil if a leader has appeared,
	// or the instance has left. Otherwise the keeper must call FinishTakeover.
	StopForTakeover() (*Remains, error)
	// FinishTakeover begins the generation of the record if that was claimed. Otherwise it resumes the node.
	FinishTakeover(from *Remains, start *Start, claimed bool) error
	// StartOver erases the log, and forgets the cluster.
	StartOver() error
}

// Self is the instance at one moment.
type Self struct {
	State
	Stored
	ID, Cluster                                                   uint64
	Generation                                                    int64
	Location                                                      string // of the arbiter with which it has got that generation
	Name, Address, OtherAddress                                   string
	Seat                                                          *Seat
	View                                                          protocol.View
	ViewAt                                                        time.Time
	KnowsCluster, NeedsMandate, Closing, IsStarting, IsUndialable bool
}

// Stored is the part of the instance's file that a Keeper changes.
type Stored struct {
	Arbiter, HeardOf uint64
	Confirmed        int64
	Secret           string
}

// Seat is a running node.
type Seat struct {
	Number       uint64
	Loop         *loop.Loop
	Done         <-chan struct{}
	Identity     func() raftlock.Identity
	KnownMembers func() *membership.Roster
}

// LiveWriter is the address of the record's last writer, if that is known to use this very database.
func (k *Self) LiveWriter() string {
	m := k.memory()
	return m.LiveWriter()
}
