package instance

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/cluster/autopilot"
	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
)

// messagePrefix tells a message from a member's hello. A member without Join refuses it.
const messagePrefix = `{"instance":`

// message is a question or its answer, in one frame of JSON. A stream may carry many.
type message struct {
	From        *autopilot.Report `json:"instance"` // nil from raftlock init; it must come first
	ClusterName string            `json:"cluster_name"`
	Process     autopilot.Process `json:"process,omitzero"`
	// Repeats is the version of repeated messages that the sender reads: see conversation.
	Repeats int `json:"repeats,omitempty"`

	// Tunnel asks to carry gRPC on the rest of the stream.
	Tunnel bool         `json:"tunnel,omitempty"`
	Init   *InitRequest `json:"init,omitempty"`

	// Recover asks to lead a live recovery, and Plan answers that. Step is one of its steps, and Remains answers that.
	Recover *RecoverRequest    `json:"recover,omitempty"`
	Plan    *RecoveryPlan      `json:"plan,omitempty"`
	Step    *recoveryStep      `json:"step,omitempty"`
	Remains *autopilot.Remains `json:"remains,omitempty"`
	// Backup asks for a snapshot. In an answer, it says that one follows: see backup.go.
	Backup bool `json:"backup,omitempty"`

	Leader string `json:"leader,omitempty"`        // its address, as far as the sender knows
	Roster uint64 `json:"roster,string,omitempty"` // the index in the view of that leader
	View   *view  `json:"view,omitempty"`          // in a leader's answer
	Ready  bool   `json:"ready,omitempty"`
	Error  string `json:"error,omitempty"`
	Final  bool   `json:"final,omitempty"` // Error is autopilot.ErrClusterExists
	// Foreign is the cluster of an instance that refuses one of another cluster.
	Foreign uint64 `json:"foreign,string,omitempty"`
}

// view is the cluster as a leader has seen it, after a majority has confirmed that leader.
type view struct {
	Index         uint64             `json:"index,string"` // of the roster
	Term          uint64             `json:"term"`
	Leader        string             `json:"leader"` // its address
	LeaderName    string             `json:"leader_name"`
	LeaderClients string             `json:"leader_clients,omitempty"`
	Seats         []autopilot.Seat   `json:"seats"`
	Instances     []autopilot.Report `json:"instances,omitempty"` // only members get them
	Next          autopilot.Step     `json:"next"`
	Last          autopilot.Step     `json:"-"` // the leader's last change, if that is recent
	Pause         time.Duration      `json:"pause_ns,omitempty"`
	Protocol      int                `json:"protocol,omitempty"` // the oldest of all instances
	Missing       []string           `json:"missing,omitempty"`  // the voters that do not answer
	Conflict      string             `json:"conflict,omitempty"` // the text of autopilot.TwoClusters
}

func (v *view) seat(name string) (autopilot.Seat, bool) {
	if i := slices.IndexFunc(v.Seats, func(s autopilot.Seat) bool { return s.Name == name }); i >= 0 {
		return v.Seats[i], true
	}
	return autopilot.Seat{}, false
}

func (v *view) voters() (n int) {
	for _, s := range v.Seats {
		if s.Voter {
			n++
		}
	}
	return n
}

// failureTolerance is how many more voters may fail.
func (v *view) failureTolerance() int { return max(0, (v.voters()-1)/2-len(v.Missing)) }

// holdsBack reports whether an instance must not call itself ready yet. A deployment would then
// stop the next instance, while the cluster survives no failure.
func (v *view) holdsBack(r *autopilot.Report) bool {
	place, listed := v.seat(r.Name)
	votes := place.Voter && place.Node == r.Node
	if v.voters() < autopilot.MinVoters { // that is enough only if all instances vote
		return !votes || v.Next.Reason != autopilot.NoSuccessor || v.Protocol < autopilot.Protocol
	}
	return listed && !votes
}

func (in *Instance) report(k *knowledge) *autopilot.Report {
	r := &autopilot.Report{
		ID: k.ID, Name: k.Name, Address: k.Address, Zone: in.cfg.Zone, Closing: k.closing, Ephemeral: in.cfg.Ephemeral, Resigns: k.resigns,
		KnowsCluster: k.KnowsCluster, Cluster: k.Cluster, Promise: k.Promise, AutoPause: in.cfg.InitPause, Protocol: autopilot.Protocol,
		ClientAddress: k.clientAddress, HeardOf: k.HeardOf, Blocked: k.Recovery.Stopped || k.Cluster == 0 && k.conflict != "",
	}
	if k.seat != nil {
		place, _ := k.view.seat(k.Name)
		r.Node = k.seat.identity().Incarnation
		r.Voter = place.Voter && place.Node == r.Node || k.view.Index == 0
	}
	return r
}

func (in *Instance) message() *message {
	k := in.currentState()
	m := &message{From: in.report(&k), ClusterName: in.cfg.Node.ClusterName, Process: in.process(&k), Repeats: repeatVersion, Ready: chans.IsClosed(in.ready)}
	if in.hasLeader(&k) {
		m.Leader, m.Roster = k.view.Leader, k.view.Index
	}
	return m
}

func send(s raftlock.PeerStream, m any) error {
	frame, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return s.Send(frame)
}

// exchange sends a question, and returns the answer. It closes the stream if ctx ends first.
func (c *conversation) exchange(ctx context.Context, question *message) (*message, error) {
	defer bind(ctx, c).unbind()
	if err := c.say(question); err != nil {
		return nil, err
	}
	frame, err := c.listen()
	if err != nil {
		return nil, cmp.Or(ctx.Err(), err)
	}
	answer := new(message)
	switch {
	case !bytes.HasPrefix(frame, []byte(messagePrefix)) || json.Unmarshal(frame, answer) != nil:
		return nil, errors.New("it runs without Join")
	case answer.Final:
		return nil, autopilot.ErrClusterExists
	case answer.Foreign != 0:
		return nil, &autopilot.ForeignError{Cluster: answer.Foreign, Text: input.Printable(answer.Error, 1000)}
	case answer.Error != "" || answer.From == nil:
		return nil, errors.New(input.Printable(answer.Error, 1000))
	}
	c.meet(answer)
	return answer, nil
}

// accept serves a stream of another instance, or gives it to the node.
func (in *Instance) accept(s raftlock.PeerStream) {
	idle := time.AfterFunc(bootstrap.HandshakeTimeout, func() { _ = s.Close() })
	defer idle.Stop()
	c := &conversation{PeerStream: s}
	frame, err := c.listen()
	if err == nil && !bytes.HasPrefix(frame, []byte(messagePrefix)) {
		if seat := in.currentState().seat; seat != nil {
			idle.Stop()
			seat.handOver(s, frame)
		} else {
			refuse(s, &bootstrap.Hello{Refusal: &bootstrap.Refusal{Text: "this instance is no member now"}})
		}
		return
	}
	for ; err == nil; frame, err = c.listen() {
		question, refused := in.admit(s, frame)
		if refused != nil {
			in.refusals.Warn(in.log, time.Now(), "another instance was refused", "reason", refused)
			refuse(s, in.refusal(refused))
			return
		}
		idle.Stop()
		if question.Backup {
			in.serveBackup(s, question.From == nil)
			return
		}
		c.meet(question)
		if c.say(in.answer(question)) == nil && question.Tunnel {
			in.tunnels.serve(s, question.From.Address)
			return
		}
		idle.Reset(2 * in.reportTimeout)
	}
}

func (in *Instance) refusal(why error) *message {
	m := &message{Error: why.Error()}
	if _, foreign := errors.AsType[*autopilot.ForeignError](why); foreign {
		m.Foreign = in.currentState().Cluster
	}
	return m
}

func refuse(s raftlock.PeerStream, answer any) {
	if send(s, answer) == nil {
		_, _ = s.Recv() // until the peer has read it
	}
}

// admit reads a question, and checks its sender. The command init needs a certificate that would
// do for this instance.
func (in *Instance) admit(s raftlock.PeerStream, frame []byte) (_ *message, err error) {
	const maxQuestion = 8 << 10
	question := new(message)
	switch {
	case len(frame) > maxQuestion || json.Unmarshal(frame, question) != nil || question.From == nil && question.Tunnel:
		err = errors.New("the message is malformed")
	case question.From == nil:
		err = speaksFor(s, in.Name(), in.address())
	default:
		question.View = nil // only an instance that was dialled is believed
		err = in.hear(s, question)
	}
	if err == nil {
		trust(s)
	}
	return question, err
}

func (in *Instance) answer(question *message) *message {
	if question.Init != nil {
		if err := in.serveInit(*question.Init, question.From == nil); err != nil {
			return &message{Error: err.Error(), Final: errors.Is(err, autopilot.ErrClusterExists)}
		}
	}
	if question.Recover != nil {
		return in.serveRecover(*question.Recover)
	}
	if question.Step != nil {
		return in.serveStep(*question.Step)
	}
	k, answer := in.currentState(), in.message()
	if k.seat != nil && k.seat.node.IsLeader() && in.hasLeader(&k) && k.view.LeaderName == k.Name {
		if answer.View = &k.view; question.From == nil || question.From.Node == 0 {
			answer.View.Instances = nil
		}
	}
	return answer
}
