package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/supervise"
)

func TestErrorNamesTheProgramOnce(t *testing.T) {
	var out strings.Builder
	report(t.Context(), raftlock.ErrRemoved, "raftlock serve", true, &out)
	if out.String() != "raftlock: member was removed from the cluster\n" {
		t.Errorf("it prints %q", &out)
	}
}

func TestStatusShowsHiddenNumbersAsDashes(t *testing.T) {
	v := memberView{Endpoint: "e", answered: true}
	v.fill(&client.ClusterStatus{RaftStatus: &client.RaftStatus{NodeID: "n1", Role: "Leader", LeaderID: "n1", Term: 2}})
	var out strings.Builder
	noError(t, (&asking{}).print(&out, []memberView{v}))
	if !strings.Contains(strings.Join(strings.Fields(out.String()), " "), "e n1 Leader n1 2 - - - ") {
		t.Errorf("it prints\n%s", &out)
	}
}

// revoked is a client whose permission was revoked.
type revoked struct{ client.Client }

func (revoked) Renew(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
	return nil, client.ErrPermissionDenied
}

func TestLockTellsWhyItWasNotRenewed(t *testing.T) {
	w := newWitness(revoked{}, 0, "a")
	_, refusal := w.Renew(t.Context(), &client.RenewRequest{LockID: "a"})
	err := (&locking{name: "a"}).ended(&invocation{witness: w}, supervise.Result{Reason: supervise.OutOfTime}, nil)
	if want := "could not be renewed in time (" + refusal.Error() + ")"; !strings.Contains(err.Error(), want) {
		t.Errorf("got %q, want %q in it", err, want)
	}
}

// U+202E makes a terminal show the rest of its line backwards. Names may contain it.
func TestNamesDoNotReverseALine(t *testing.T) {
	t.Parallel()
	const name = "a\u202eb"
	f := newFleet(t, 1, nil)
	_, err := f.client().Acquire(t.Context(), &client.AcquireRequest{LockID: name, ClientID: name, TTL: time.Hour, Metadata: map[string]string{"k": name}})
	noError(t, err)
	var members, watched strings.Builder
	noError(t, printMembers(&members, []memberEntry{{Name: name, Peer: name}}))
	noError(t, (&watching{}).print(&watched, lockView{Lock: name, Held: true, Owner: name}))
	held := &client.ClientError{Err: client.ErrLockHeld, Details: map[string]string{"owner_id": name}}
	said := []string{members.String(), watched.String(), (&locking{name: "a"}).notAcquired(t.Context(), nil, held).Error()}
	for _, line := range []string{"ls", "top", "get " + name, "release --force " + name} {
		_, out := (&session{t: t, endpoints: f.endpoints()}).run(strings.Fields(line)...)
		said = append(said, out)
	}
	for _, text := range said {
		if text == "" || strings.Contains(text, name) {
			t.Errorf("it prints %+q", text)
		}
	}
}

// If raftlock was stopped beyond the TTL, it cannot know whether the command had finished in time.
func TestLossDoesNotClaimThatTheCommandWasCutOff(t *testing.T) {
	err := (&locking{name: "a"}).ended(&invocation{witness: newWitness(nil, 0, "a")}, supervise.Result{Reason: supervise.OutOfTime}, nil)
	if !strings.HasSuffix(err.Error(), "unless it had finished by then") {
		t.Error(err)
	}
}

func TestReasonHasNoTextOfGRPC(t *testing.T) {
	for text, want := range map[string]string{
		`e:1: connection error: desc = "transport: authentication handshake failed: x509: \"a\" is unknown"; more`: `e:1: authentication handshake failed: x509: "a" is unknown; more`,
		`connection error: desc = "error reading server preface: http2: frame too large"`:                          "error reading server preface: http2: frame too large",
		"e:1: rpc error: code = Internal desc = it has failed":                                                     "e:1: it has failed",
	} {
		if got := reason(errors.New(text)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestFailedHandshakeHasNoTextOfGRPC(t *testing.T) {
	t.Parallel()
	plain := failing(t, 0, "")
	for _, command := range []string{"status", "member list"} {
		s := &session{t: t, endpoints: plain}
		s.run(strings.Fields(command + " --tls")...)
		if said := s.said.String(); strings.Contains(said, "desc =") || !strings.Contains(said, "handshake") {
			t.Error(said)
		}
	}
}
