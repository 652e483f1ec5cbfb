package sqldriver

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
)

// dialTimeout is in real time.
const dialTimeout = 10 * time.Second

var (
	leadingComments = regexp.MustCompile(`^(\s+|--.*)+`)
	begins          = regexp.MustCompile(`(?i)^(begin|start)\b[^;]*;?\s*$`)
	advisory        = regexp.MustCompile(`(?i)advisory_lock`)
	commits         = regexp.MustCompile(`(?i)(^|;)\s*(commit|end)\s*(;|$)`)
	// cleansUp matches a rollback, or a ping. As with a conn, these are no steps.
	cleansUp = regexp.MustCompile(`(?i)^((rollback|deallocate)\b[^;]*)?;?\s*$`)
)

// socket is a net.Conn to PostgreSQL whose statements are steps. Write makes the whole round trip
// in real time, and leaves the answer in memory. So Read never waits for the real socket.
type socket struct {
	*session
	stepper       Stepper
	local, remote net.Addr

	listening atomic.Bool

	// Whoever has busy may use these, and so may its calls. Only a Write waits for it, and only in real
	// time: a client makes one Write at a time, and the fetching of notifications takes no virtual time.
	busy         sync.Mutex
	client       frontend
	server       backend
	sessionLocks bool // a statement has matched advisory

	inbox                       *inbox
	readDeadline, writeDeadline deadline
}

// NewDialer returns a Pool without a driver, for Dial. The caller must call Disconnect.
func (g *Sessions) NewDialer(p Process) *Pool { return &Pool{process: p, sessions: g} }

// Dial connects to PostgreSQL. It takes no virtual time.
func (p *Pool) Dial(network, address string) (net.Conn, error) {
	if p.process.Life.Err() != nil {
		p.process.Backoff()
		return nil, ErrDead
	}
	s := &socket{session: p.sessions.open(p), stepper: p.process.NewStepper(), inbox: newInbox()}
	err := s.callNow(func() (err error) {
		if s.raw, err = net.DialTimeout(network, address, dialTimeout); err == nil {
			s.local, s.remote, s.server.from = s.raw.LocalAddr(), s.raw.RemoteAddr(), bufio.NewReader(s.raw)
		}
		return err
	})
	if err != nil {
		s.close()
		p.process.Backoff()
		return nil, err
	}
	return s, nil
}

// Write reports all bytes as written even after an error, because the client would otherwise take a retry for safe.
func (s *socket) Write(data []byte) (int, error) {
	expired := s.writeDeadline.context()
	switch {
	case !s.isOpen():
		return 0, net.ErrClosed
	case expired.Err() != nil:
		return 0, os.ErrDeadlineExceeded
	}
	s.busy.Lock()
	defer s.busy.Unlock()
	r, err := s.client.parse(data)
	if s.client.started {
		s.pool.connected.Store(true)
	}
	var a answer
	switch {
	case err != nil:
		s.pool.process.Refuse(err)
		s.pool.process.Backoff()
	case r.encrypts:
		s.pool.declinedTLS.Store(true)
		a.data = []byte("N")
	case r.terminates:
		a.err = io.EOF
	default:
		a, err = s.send(expired, r)
	}
	if errors.Is(err, context.Canceled) {
		err = os.ErrDeadlineExceeded
	}
	s.inbox.put(a.data)
	if err != nil || a.err != nil {
		_ = s.Close() // always nil
	}
	return len(data), err
}

func (s *socket) send(expired context.Context, r request) (answer, error) {
	op, isStep := operationOf(r.statements, s.server.inTx)
	if err := s.noteListen(op.SQL); err != nil {
		s.pool.process.Backoff()
		return answer{}, err
	}
	if !isStep {
		return s.exchange(expired, r, r.prepares)
	}
	abort := context.Background()
	if s.server.inTx && !op.Commits { // the client gives its transaction up
		abort = expired
	}
	var a answer
	err := s.stepper.Step(context.Background(), abort, op, func() (_ []lockcheck.Statement, err error) {
		s.sessionLocks = s.sessionLocks || advisory.MatchString(op.SQL)
		if s.sessionLocks || op.Name == Begin {
			s.mayLock()
		}
		if a, err = s.exchange(expired, r, true); err != nil {
			return nil, err
		}
		s.group.noteOperation(op)
		return a.succeeded(r), nil
	})
	if err != nil {
		return answer{}, err
	}
	return a, nil
}

// exchange lets virtual time pass only if the request may wait for a lock of the database.
func (s *socket) exchange(expired context.Context, r request, mayWait bool) (answer, error) {
	wasInTx := s.server.inTx
	var a answer
	done, err := s.start(func() {
		var writer sync.WaitGroup // the server may answer the start of a long batch before it reads on
		defer writer.Wait()
		writer.Go(func() { _, _ = s.raw.Write(r.data) }) // after an error, the read fails too
		if s.server.owed += r.ready; r.answered {
			a = s.server.read()
		}
	})
	switch {
	case err != nil:
		return answer{}, net.ErrClosed
	case !mayWait:
		<-done
	default:
		if err := s.await(expired, expired, s.pool.process.Life, done); err != nil {
			return answer{}, err
		}
	}
	if s.server.inTx {
		s.mayLock()
	} else if wasInTx || s.sessionLocks {
		s.noteUnlock(s.sessionLocks)
	}
	if !s.server.inTx && a.failed {
		s.stepper.EndTx()
	}
	return a, nil
}

// operationOf makes one step of a batch.
func operationOf(statements []lockcheck.Statement, inTx bool) (op Operation, isStep bool) {
	var texts []string
	for _, st := range statements {
		texts = append(texts, leadingComments.ReplaceAllString(st.SQL, ""))
	}
	text := strings.Join(texts, "; ")
	isWrite := func(text string) bool { return !selects.MatchString(text) }
	switch {
	case cleansUp.MatchString(text), subscribes.MatchString(text):
		return Operation{SQL: text}, false
	case begins.MatchString(text):
		return Operation{Name: Begin}, true
	case commits.MatchString(text):
		return Operation{Name: Commit, SQL: strings.TrimSpace(commits.ReplaceAllString(text, "")), Commits: true}, true
	case slices.ContainsFunc(texts, isWrite):
		return Operation{Name: Exec, SQL: text, Commits: !inTx}, true
	}
	return Operation{Name: Query, SQL: text}, true
}

func (s *socket) Read(buffer []byte) (int, error) {
	return s.inbox.read(buffer, s.readDeadline.context(), s.pool.process.Life, s.fetchNotifications)
}

func (s *socket) Close() error {
	s.pool.listeners.Delete(s)
	s.close()
	s.inbox.close()
	s.readDeadline.set(time.Time{})
	s.writeDeadline.set(time.Now()) // ends a Write that waits
	return nil
}

func (s *socket) LocalAddr() net.Addr  { return s.local }
func (s *socket) RemoteAddr() net.Addr { return s.remote }

func (s *socket) SetDeadline(t time.Time) error {
	return errors.Join(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

func (s *socket) SetReadDeadline(t time.Time) error {
	s.readDeadline.set(t)
	return nil
}

func (s *socket) SetWriteDeadline(t time.Time) error {
	s.writeDeadline.set(t)
	return nil
}
