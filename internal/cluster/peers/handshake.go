package peers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/lifetime"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// The meeting of members: greeting a peer, being greeted, receiving its frames.

// greet opens a stream to a member and shakes hands. It blocks at most
// GreetLimit. The error is around ErrDiskLost when the peer says so. With an error
// comes the answer of a peer that refuses, if there is one.
func (p *Peers) greet(ctx context.Context, name string, why startup.Purpose) (Stream, startup.Hello, error) {
	ctx, cancel := p.life.Clock.WithTimeout(ctx, runqueue.Stretch(startup.GreetLimit))
	defer cancel()
	addr, err := p.Address(name)
	if err != nil {
		return nil, startup.Hello{}, err
	}
	stream, err := p.dial(ctx, name, addr)
	if err != nil {
		return nil, startup.Hello{}, err
	}
	mine := p.bootstrap.Hello(name, why)
	answer, err := p.shakeHands(ctx, stream, name, &mine)
	if err != nil {
		return nil, answer, err
	}
	return stream, answer, nil
}

// dial opens a stream to a member, and checks its certificate.
func (p *Peers) dial(ctx context.Context, name, addr string) (Stream, error) {
	if p.cfg.Dial == nil {
		return nil, fmt.Errorf("dial %s: this member was opened without a Transport", name)
	}
	stream, err := p.cfg.Dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", name, err)
	}
	if err := GuardOf(stream).SpeaksFor(name, addr); err != nil {
		_ = stream.Close() // the certificate is the error that matters
		return nil, fmt.Errorf("dial %s: %w", name, err)
	}
	return stream, nil
}

// shakeHands exchanges hellos, and checks the answer. After an error, the stream is closed.
func (p *Peers) shakeHands(ctx context.Context, stream Stream, name string, mine *startup.Hello) (startup.Hello, error) {
	mine.Addresses = p.addresses() // the peer may not know who belongs to the cluster, nor this member
	answer, err := exchange(ctx, stream, mine)
	if err == nil {
		err = mine.CheckAnswer(&answer, name)
	}
	if p.judgesByOldMembers(mine, err) {
		err = errNotStarted
	}
	if err != nil {
		_ = stream.Close() // the handshake's error is the one that matters
		return answer, fmt.Errorf("handshake with %s: %w", name, err)
	}
	p.learn(&answer)
	return answer, nil
}

// exchange says hello and takes the answer.
func exchange(ctx context.Context, stream Stream, mine *startup.Hello) (startup.Hello, error) {
	stop := context.AfterFunc(ctx, func() { _ = stream.Close() })
	defer stop()
	b, err := mine.Encode()
	if err != nil {
		return startup.Hello{}, fmt.Errorf("encode hello: %w", err)
	}
	if err := stream.Send(b); err != nil {
		return startup.Hello{}, fmt.Errorf("send hello: %w", err)
	}
	if b, err = stream.Recv(); err != nil {
		return startup.Hello{}, fmt.Errorf("receive hello: %w", err)
	}
	return startup.DecodeHello(b)
}

// Ask meets a member without sending frames, as members that are not yet a
// cluster do.
func (p *Peers) Ask(ctx context.Context, name string) (answer startup.Hello, err error) {
	err = p.life.Guard(func() (err error) { // each question has a goroutine of its own
		answer, err = p.ask(ctx, name)
		return err
	})
	if errors.Is(err, lifetime.ErrPanicked) {
		p.life.End(fmt.Errorf("ask %s: %w", name, err))
	}
	return answer, err
}

func (p *Peers) ask(ctx context.Context, name string) (startup.Hello, error) {
	addr, _ := p.Address(name) // greet says so if there is none
	if !p.missing.wasAsked(name) {
		p.loop.Explain(p.missing.note(name, addr, errNoAnswerYet))
	}
	stream, answer, err := p.greet(ctx, name, startup.Asks)
	if err != nil && ctx.Err() != nil {
		return answer, err // nobody waits for that member any more
	}
	p.loop.Explain(cmp.Or(p.bootstrap.Obstacle(), p.missing.note(name, addr, err)))
	if err != nil {
		if why := plainly(err); p.askLogLimit.isNew(name + " " + why) {
			p.life.Logger.Info("bootstrap is waiting for another member", "peer", name, "address", addr, "reason", why)
		}
		return answer, err
	}
	p.bootstrap.NoteHello(&answer)
	if p.bootstrap.Identity().Members[name].Incarnation == answer.Incarnation { // or it may be of another cluster
		p.met(&answer)
	}
	return answer, stream.Close()
}

// Stuck tells health and the log why the first start cannot go on, although nobody is missing.
func (p *Peers) Stuck(why string) {
	p.loop.Explain(why)
	if p.askLogLimit.isNew(why) {
		p.life.Logger.Warn("bootstrap is blocked; check the data directories", "reason", why)
	}
}

// AnyAnswer greets all others in InitialCluster at once, and reports whether an answer fits.
// If a peer says that this member was removed, or is a second cluster, it returns that error.
// It blocks at most GreetLimit.
func (p *Peers) AnyAnswer(fits func(*startup.Hello) bool) (bool, error) {
	ctx, cancel := context.WithCancelCause(p.life.Ctx)
	defer cancel(nil)
	var asking sync.WaitGroup
	var found atomic.Bool
	for name := range p.cfg.Boot.InitialCluster {
		if name == p.cfg.Boot.Name {
			continue
		}
		asking.Go(func() {
			_ = p.life.Guard(func() error { // it logs a panic, and that is no answer
				stream, answer, err := p.greet(ctx, name, startup.Asks)
				if err == nil {
					_ = stream.Close() // it has answered
				}
				if isVerdict(err) {
					cancel(err)
				} else if fits(&answer) { // also with an error: this member may not know the peer yet
					found.Store(true)
					cancel(nil)
				}
				return nil
			})
		})
	}
	asking.Wait()
	if why := context.Cause(ctx); isVerdict(why) {
		return false, why
	}
	return found.Load(), nil
}

// isVerdict reports whether a peer has refused this data directory, whatever InitialCluster names.
func isVerdict(err error) bool {
	return errors.Is(err, membership.ErrRemoved) || errors.Is(err, startup.ErrSplit)
}

// Accept serves one stream of a peer: its hello, then its frames, until it ends.
func (p *Peers) Accept(stream Stream) {
	session := p.sessions.Add(1) // before the peer hears of it, and can open the next one
	var theirs startup.Hello
	err := p.life.Guard(func() (err error) {
		theirs, err = p.welcome(stream)
		switch {
		case err != nil:
			return err
		case theirs.Snapshot:
			return p.receiveSnapshot(stream, &theirs)
		case theirs.Frames, theirs.Calls:
			return p.receiveFrames(stream, theirs, session)
		}
		return nil
	})
	if errors.Is(err, startup.ErrSplit) {
		p.life.End(err) // it asks nobody itself, and grants locks that the first cluster has granted
	} else if err != nil && !errors.Is(err, startup.ErrTooEarly) && p.life.Ctx.Err() == nil {
		p.logFailure(&theirs, err)
	}
}

// logFailure logs why a stream of a peer was refused, or has ended.
func (p *Peers) logFailure(theirs *startup.Hello, err error) {
	why := err.Error()
	why = strings.ToValidUTF8(why[:min(len(why), maxLine)], "")
	if !p.logLimitFor(theirs.Name, err).isNew(why) {
		return
	}
	if _, ok := errors.AsType[formerMemberError](err); ok {
		p.life.Logger.Info("rejected a connection from a former member", "reason", why)
		return
	}
	if errors.Is(err, membership.ErrRemoved) && p.outboxOf(theirs) != nil { // it ends when its own hello is answered so
		p.life.Logger.Info("a peer reports that this member was removed", "reason", why)
		return
	}
	if _, ok := errors.AsType[transferError](err); ok {
		p.life.Logger.Warn("failed to receive a snapshot; if this repeats, check this member's disk and the network", "error", why)
		return
	}
	p.life.Logger.Warn("peer connection rejected or broken", "error", why)
}

// formerMemberError refuses a peer that was removed. That is no fault: it may hear of its removal this way.
type formerMemberError struct{ error }

func (e formerMemberError) Unwrap() error { return e.error }

// logLimitFor returns the limit for warnings about who has this name. Strangers have their
// own, so that they cannot hide the warnings about members. Only a known address tells the two
// apart. A stranger with many hosts can still hide that a member's certificate is refused.
func (p *Peers) logLimitFor(name string, why error) *logLimiter {
	if _, err := p.Address(name); err != nil {
		return &p.strangerLogLimit
	}
	if _, ok := errors.AsType[certificateError](why); ok {
		return &p.certificateLogLimit
	}
	return &p.logLimit
}

// certificateError refuses a peer whose certificate does not fit its name.
type certificateError struct{ error }

func (e certificateError) Unwrap() error { return e.error }

// maxLine is how much the log says of an error, in bytes: a peer chooses the names in it.
const maxLine = 1000

// welcome takes a peer's hello and answers it. The error is that of the
// refusal, also when the peer has been told. The hello comes with that error, and with no other.
// A peer that has only asked may ask again, within HandshakeTimeout of the last answer.
func (p *Peers) welcome(stream Stream) (startup.Hello, error) {
	timer := p.life.Clock.AfterFunc(runqueue.Stretch(startup.HandshakeTimeout), func() { _ = stream.Close() })
	defer timer.Stop()
	b, err := stream.Recv()
	if err != nil {
		return startup.Hello{}, p.missHello(err, !timer.Stop())
	}
	for {
		theirs, err := p.hellos.decode(stream, b)
		switch {
		case errors.Is(err, errUnread):
			return startup.Hello{}, p.missHello(err, !timer.Stop())
		case err != nil:
			return startup.Hello{}, err
		case theirs.Client != nil:
			return startup.Hello{}, p.answerClient(stream, &theirs)
		}
		if theirs, err = p.answerMember(stream, theirs); err != nil || theirs.CarriesData() {
			return theirs, err
		}
		timer.Reset(runqueue.Stretch(startup.HandshakeTimeout))
		if b, err = stream.Recv(); err != nil { // the peer has read the answer, and has gone
			return theirs, nil
		}
	}
}

// answerMember accepts or refuses one hello. It returns what welcome does.
func (p *Peers) answerMember(stream Stream, theirs startup.Hello) (startup.Hello, error) {
	// First: the place has the address that the certificate must fit.
	answer, refused := startup.Hello{}, p.lookForPlace(&theirs)
	if refused == nil {
		refused = p.speaksFor(stream, &theirs)
	}
	if refused == nil {
		answer, refused = p.reply(&theirs)
		p.observe(&theirs, &answer, refused)
		if r := answer.Refusal; r != nil && r.Removed {
			refused = formerMemberError{refused}
		}
	} else {
		reason := observe.Certificate
		if errors.Is(refused, startup.ErrTooEarly) {
			reason = observe.NotStarted
		}
		p.cfg.Recorder.PeerRefused(reason)
		answer.Refusal = p.refuseCertificate(&theirs, refused)
	}
	if refused == nil {
		GuardOf(stream).Trust()        // before the peer has the answer, and begins to send
		p.bootstrap.NoteHello(&theirs) // before the answer, on which the peer may end
	}
	answer = answer.For(&theirs)
	b, err := answer.Encode()
	if err != nil {
		return startup.Hello{}, fmt.Errorf("encode hello: %w", err)
	}
	if err := stream.Send(b); err != nil && refused == nil { // the peer warns if it wanted the answer
		p.life.Logger.Debug("peer connection closed", "peer", theirs.Name, "reason", err)
		return startup.Hello{}, nil
	}
	if refused != nil {
		_, _ = stream.Recv() // until the peer has read the answer and goes
		return theirs, fmt.Errorf("handshake with %q: %w", theirs.Name, refused)
	}
	return theirs, nil
}

// missHello is the error of a stream without a hello. One that only ends is no fault: a member
// may end while it dials. If that member goes on, it warns itself.
func (p *Peers) missHello(why error, timedOut bool) error {
	if timedOut {
		return fmt.Errorf("timed out waiting for the peer's handshake: %w", why)
	}
	if p.strangerLogLimit.isNew("no hello") {
		p.life.Logger.Debug("connection closed before the handshake", "reason", why)
	}
	return nil
}

// errNotStarted refuses a peer for a moment: members start one after the other.
var errNotStarted = fmt.Errorf("%w: this member is not started yet", startup.ErrTooEarly)

// speaksFor refuses who shows the certificate of another than it says it is: a client, for
// instance, whose certificate is of the same authority. Of one whose address is not known
// here, the address that it tells has to do; who tells none is nobody.
//
// The address that is known here may be outdated. So this member still learns from a peer whose
// certificate fits the address that it tells. That peer's next hello may then be accepted.
func (p *Peers) speaksFor(stream Stream, theirs *startup.Hello) error {
	checked := GuardOf(stream)
	said := theirs.Addresses[theirs.Name]
	addr, err := p.Address(theirs.Name)
	if err != nil {
		addr = said
	}
	err = checked.SpeaksFor(theirs.Name, addr)
	if err == nil {
		return nil
	}
	if addr == "" {
		mine := p.bootstrap.Hello(theirs.Name, startup.Asks)
		return mine.Unknown(theirs)
	}
	if said != "" && checked.SpeaksFor(theirs.Name, said) == nil {
		p.learn(theirs)
	}
	return certificateError{startup.Refused("the certificate is not that of member %q: %v", theirs.Name, err)}
}

// refuseCertificate tells a peer why its certificate is refused, or that it was removed.
// The name of a removed member may be at another host by now, which its certificate lacks.
func (p *Peers) refuseCertificate(theirs *startup.Hello, why error) *startup.Refusal {
	loading := p.bootstrap.Loading()                                         // first: until it ends, the hello has old members
	answer, _ := p.bootstrap.Hello(theirs.Name, startup.Asks).Answer(theirs) // only its refusal is used
	if r := answer.Refusal; r != nil && r.Removed && !loading {
		return r
	}
	return &startup.Refusal{Text: why.Error()}
}

// reply is the answer to a peer's hello, and the error that its refusal says.
func (p *Peers) reply(theirs *startup.Hello) (startup.Hello, error) {
	p.learn(theirs)
	loading := p.bootstrap.Loading()                     // it may end before the hello is judged
	mine := p.bootstrap.Hello(theirs.Name, startup.Asks) // answer says the purpose
	answer, refused := mine.Answer(theirs)
	loading = loading || p.bootstrap.Loading() || p.judgesByOldMembers(&mine, refused)
	if loading || p.wouldSendDataTooEarly(theirs, refused) {
		refused = errNotStarted
		answer.Refusal = &startup.Refusal{Text: refused.Error()}
		return answer, refused
	}
	if errors.Is(refused, membership.ErrDiskLost) && mine.Members == nil {
		// The peer may have missed a replacement. This member finds out by asking all of them.
		answer.Refusal.Text = "its data directory is new, and it has not joined the cluster" // the peer logs this, so give no advice
		return answer, errNotStarted
	}
	if errors.Is(refused, startup.ErrPeerDiskLost) && theirs.Members == nil {
		caughtUp := p.catchUp()
		mine = p.bootstrap.Hello(theirs.Name, startup.Asks)
		answer, refused = mine.Answer(theirs)
		if answer.Refusal != nil {
			answer.Refusal.Unsure = !caughtUp
		}
		if caughtUp && p.cfg.Readmit && errors.Is(refused, startup.ErrPeerDiskLost) {
			answer.Refusal, refused = p.readmit(theirs)
		}
	}
	if errors.Is(refused, startup.ErrVacant) {
		answer, refused = p.fillPlace(theirs)
	}
	if refused == nil && p.isAboutToJoin(theirs) {
		answer, refused = p.confirmAdmission(theirs)
	}
	if r := answer.Refusal; r != nil && r.Unsure {
		r.Voters = p.directory.Load().roster.Voters()
	}
	if refused == nil && theirs.MembersAt < answer.MembersAt && p.loop.IsRunning() {
		answer.Addresses = p.addresses()
	}
	return answer, refused
}

// wouldSendDataTooEarly reports whether a peer that is not refused would send data before the loop runs to take it.
func (p *Peers) wouldSendDataTooEarly(theirs *startup.Hello, refused error) bool {
	return theirs.CarriesData() && refused == nil && !p.loop.IsRunning()
}

// lookForPlace catches up before a follower calls a newcomer a stranger: the leader may have
// made its place already. Strangers can cause this, so only one hello waits at a time.
// If this member cannot tell, it returns a refusal that blames nobody.
func (p *Peers) lookForPlace(theirs *startup.Hello) error {
	if !p.mayLackPlace(theirs) || p.asksLeader() || !p.mayLackPlace(theirs) { // the place may have come meanwhile
		return nil
	}
	return fmt.Errorf("%w: this member could not reach a leader, and does not know whether %q is a member", startup.ErrTooEarly, theirs.Name)
}

// mayLackPlace reports whether a hello fits a newcomer of this cluster, whose name this follower does not know.
func (p *Peers) mayLackPlace(theirs *startup.Hello) bool {
	known, boot := p.directory.Load().roster, p.cfg.Boot
	isNewcomer := theirs.Members == nil
	meansThisMember := theirs.ClusterName == boot.ClusterName && theirs.Target == boot.Name
	if !isNewcomer || !meansThisMember {
		return false
	}
	lacksName := known.Find(theirs.Name) == nil
	rosterIsFromLog := known.Voters() > 0 // a peer does not tell who votes
	return lacksName && rosterIsFromLog && !p.loop.Leader().Leads
}

// askPause bounds how often strangers can make a follower ask. The leader asks all members each time.
const askPause = 50 * time.Millisecond

// asksLeader is catchUp for one hello at a time. False means that this member may be behind.
func (p *Peers) asksLeader() bool {
	if p.loop.Leader().Lead == 0 || !p.looking.CompareAndSwap(false, true) {
		return false
	}
	defer p.looking.Store(false)
	return p.life.Pause(p.life.Ctx, askPause) == nil && p.catchUp()
}

// fillPlace admits a newcomer, and answers it.
func (p *Peers) fillPlace(theirs *startup.Hello) (startup.Hello, error) {
	admitted := p.admit(theirs)
	answer, refused := p.bootstrap.Hello(theirs.Name, startup.Asks).Answer(theirs)
	if errors.Is(refused, startup.ErrVacant) && admitted == nil {
		refused = fmt.Errorf("%w: %s has not applied the admission yet", startup.ErrTooEarly, p.cfg.Boot.Name)
		answer.Refusal.Text = refused.Error()
	} else if refused != nil && admitted != nil {
		refused = fmt.Errorf("%w: %v", refused, admitted) // an error of the newcomer's, and none of this member
		answer.Refusal.Text = refused.Error()
	}
	if r := answer.Refusal; r != nil && r.DiskLost {
		r.Unsure = true // this member may be behind, and the place may be empty again
	}
	return answer, refused
}

// isAboutToJoin reports whether an accepted peer is a newcomer that has not heard of its
// admission. An initial member that has forgotten its cluster is none: a majority may need it.
// Only the log tells the two apart: a roster from a peer does not say who votes.
func (p *Peers) isAboutToJoin(theirs *startup.Hello) bool {
	if theirs.Members != nil || p.directory.Load().roster.Find(theirs.Name) == nil {
		return false
	}
	st, err := p.loop.Look(p.life.Ctx, (*replica.Replica).Status)
	if err != nil {
		return true // this member has ended, and confirms nothing
	}
	place := st.Roster.ByNode(theirs.Incarnation)
	return place == nil || !place.Voter
}

// confirmAdmission answers a newcomer after a majority has confirmed the members. It may have
// been replaced and admitted again with the same id. If it joined by the first admission, it
// would take that replacement for its end.
func (p *Peers) confirmAdmission(theirs *startup.Hello) (startup.Hello, error) {
	caughtUp := p.catchUp()
	answer, refused := p.bootstrap.Hello(theirs.Name, startup.Asks).Answer(theirs)
	if !caughtUp {
		refused = fmt.Errorf("%w: no quorum has confirmed the membership of %q", startup.ErrVacant, theirs.Name)
		answer.Refusal = &startup.Refusal{Text: refused.Error(), Vacant: true}
	}
	return answer, refused
}

// judgesByOldMembers reports whether this member takes itself for a second cluster, or a peer's
// disk for lost, by members that are older than those in its storage. That is so while it
// applies its log again.
func (p *Peers) judgesByOldMembers(mine *startup.Hello, refused error) bool {
	ends := errors.Is(refused, startup.ErrSplit) || errors.Is(refused, startup.ErrPeerDiskLost)
	return ends && p.cfg.Stored != nil && mine.MembersAt < p.cfg.Stored.Index
}

// receiveFrames brings a peer's frames into the loop. What is not a frame of
// that peer ends the stream, never the member.
func (p *Peers) receiveFrames(stream Stream, theirs startup.Hello, session uint64) error {
	o := p.outboxOf(&theirs)
	if o == nil {
		return formerMemberError{startup.Refused("%q is not a member", theirs.Name)}
	}
	defer context.AfterFunc(o.ctx, func() { _ = stream.Close() })()
	id := p.bootstrap.Identity()
	carries := replica.Cargo{Raft: theirs.Frames, Calls: theirs.Calls}
	announce := func() {
		p.met(&theirs)
		o.noteInbound()
		p.loop.DoInOrder(func(r *replica.Replica) { r.InboundUp(o.id, session, carries) })
	}
	if !o.inbound.add(session, stream, carries, announce) {
		return nil // a peer that still uses the stream opens a new one
	}
	defer o.inbound.remove(session)
	defer p.loop.DoInOrder(func(r *replica.Replica) { r.InboundDown(o.id, session) })
	flow := loop.Stream{Peer: o.id, Session: session}
	for {
		b, err := stream.Recv()
		if err != nil { // the outbox warns if the peer stays away
			p.life.Logger.Debug("peer connection closed", "peer", theirs.Name, "reason", err)
			return nil
		}
		f, err := p.frameOf(b, &theirs, o.id, id.NodeID())
		if err != nil {
			return fmt.Errorf("receive from %s: %w", theirs.Name, err)
		}
		if !p.loop.Receive(&flow, f, len(b)) {
			return lifetime.ErrClosed
		}
		if carries.Calls && o.inbound.callsMoved(session) {
			return nil // ends the stream
		}
	}
}

// frameOf reads a frame, and refuses what does not belong on the stream that it came over.
func (p *Peers) frameOf(b []byte, theirs *startup.Hello, from, self uint64) (frame.Frame, error) {
	f, err := frame.Decode(b)
	if err != nil {
		return f, err
	}
	hasStrayMessages := len(f.Messages) > 0 && !theirs.Frames
	hasStrayCalls := len(f.Forwards) > 0 && !theirs.Calls
	if hasStrayMessages || hasStrayCalls {
		return f, fmt.Errorf("%w: raft's messages and calls on one stream", codec.ErrMalformed)
	}
	for _, m := range f.Messages {
		if err := frame.CheckMessage(m, from, self); err != nil {
			return f, err
		}
	}
	return f, nil
}
