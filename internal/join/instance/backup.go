package instance

import (
	"context"
	"io"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/adapter/logstate"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/join/protocol"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// serveBackup sends a snapshot. With relay, it prefers the leader's to its own, and that to a follower's.
func (in *Instance) serveBackup(s raftlock.PeerStream, relay bool) {
	ctx, cancel := context.WithTimeout(in.life.Ctx, logLimit)
	defer cancel()
	defer bind(ctx, s).unbind()
	k := in.currentState()
	if relay && in.hasLeader(&k) && k.view.LeaderName != k.Name && in.relayBackup(ctx, s, k.view.Leader) || in.sendBackup(ctx, s, &k) {
		return
	}
	for _, c := range in.contacts() {
		if relay && (c.Node != 0 || c.Blocked) && in.relayBackup(ctx, s, c.Address) {
			return
		}
	}
	refuse(s, &protocol.Message{Error: "no reachable voter can send a backup: use --data-dir on a voter's machine"})
}

// sendBackup returns false if it has sent nothing.
func (in *Instance) sendBackup(ctx context.Context, s raftlock.PeerStream, k *knowledge) bool {
	answer := in.message()
	if !in.isConfirmed(ctx, k) {
		answer.Leader = "" // so the command knows that the backup may be stale
	}
	var export exporter
	switch { // after an error, the caller tries another voter
	case k.Recovery.Stopped:
		export, _ = in.inTurn(in.exportStoppedLog)
	case k.seat != nil && k.seat.loop.IsRunning():
		export, _ = k.seat.loop.Look(ctx, exportReplica)
	}
	if export == nil {
		return false
	}
	in.cfg.Audit.Info("backup", "instance", in.Name())
	protocol.SendParts(s, answer, export)
	return true
}

// isConfirmed reports whether the node has all that a majority had a moment ago. A view does not
// show that: a leader that is cut off keeps its last one for a while.
func (in *Instance) isConfirmed(ctx context.Context, k *knowledge) bool {
	ctx, cancel := context.WithTimeout(ctx, in.reportTimeout()/2)
	defer cancel()
	return in.hasLeader(k) && k.seat.serves() && k.seat.loop.CatchUp(ctx)
}

// exporter writes a snapshot. It is nil if there is none.
type exporter = func(io.Writer) error

// exportReplica refuses a replica that is empty, or still reads its log.
func exportReplica(r *replica.Replica) exporter {
	if s := r.Status(); s.Applied <= snapshot.FirstIndex || s.Applied < s.Commit && s.Lead == 0 {
		return nil
	}
	taken, err := r.Freeze()
	if err != nil {
		return nil
	}
	return taken.Export
}

func (in *Instance) exportStoppedLog() (export exporter, err error) {
	if in.stoppedNode == 0 {
		return nil, nil
	}
	err = in.withStorage(func(disk raftlock.Storage) error {
		s, _, err := logstate.Read(disk)
		export = func(w io.Writer) error { return s.Table.View().WriteSnapshot(w, s.Header) }
		return err
	})
	return export, err
}

// relayBackup returns false if it has sent nothing.
func (in *Instance) relayBackup(ctx context.Context, s raftlock.PeerStream, addr string) bool {
	question := in.message()
	question.Backup = true
	dialled, answer, err := in.dial(ctx, addr, question)
	if err != nil {
		return false
	}
	source := bind(ctx, dialled)
	defer func() { _ = source.Close() }() // it was only read
	if answer.Backup {
		protocol.SendParts(s, answer, func(w io.Writer) error { return protocol.ReceiveParts(source, w) })
	}
	return answer.Backup
}
