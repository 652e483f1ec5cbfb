package connect

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/exit"
	"github.com/raftlock/raftlock/cmd/raftlock/internal/view"
	"github.com/raftlock/raftlock/internal/base/sockerr"
	"github.com/raftlock/raftlock/internal/call/failure"
)

// Explain says what the user can do about an error of a client.
func Explain(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return err
	case errors.Is(err, client.ErrInvalidArgument), errors.Is(err, client.ErrInvalidTTL):
		return exit.Misuse("the cluster rejected the request: %s", Reason(err))
	case NotAdmitted(err): // an unknown outcome makes it ErrUnavailable, too
	case errors.Is(err, client.ErrClusterReplaced), IsHeldBack(err):
		return exit.New(exit.NoCluster, errors.New(Reason(err)))
	case errors.Is(err, client.ErrUnavailable) && failure.WasAnswered(err): // the answer has its own advice
		return exit.New(exit.NoCluster, errors.New("the cluster is not serving: "+Reason(err)))
	case errors.Is(err, client.ErrUnavailable):
		return exit.New(exit.NoCluster, unreached{"no member can be reached: " + Reason(err), "; check --endpoints, and that a quorum of the members is running"})
	case errors.Is(err, client.ErrLeaderUnavailable):
		return exit.New(exit.NoCluster, fmt.Errorf("the cluster has no leader: %s; run `raftlock status --cluster` to check the quorum", Reason(err)))
	case errors.Is(err, client.ErrTimeout):
		return noAnswer(strings.TrimSuffix(Reason(err), ": "+context.DeadlineExceeded.Error()))
	}
	return errors.New(Reason(err))
}

// noAnswer is the error of a call that has run out of time. A member may hang, or wait for a leader.
func noAnswer(why string) error {
	return Unreached(fmt.Sprintf("no answer from the cluster: %s; run `raftlock status --cluster` to check the quorum", why))
}

// IsHeldBack reports whether the cluster has answered that it grants nothing yet: it is in its pause.
// The error's own text says so.
func IsHeldBack(err error) bool {
	e, ok := errors.AsType[*client.ClientError](err)
	return ok && e.Details[failure.DetailRecovery] != ""
}

// NotAdmitted reports whether a member has answered, and has not admitted the caller.
func NotAdmitted(err error) bool {
	return errors.Is(err, client.ErrPermissionDenied) || errors.Is(err, client.ErrRateLimit)
}

// dialling is how gRPC tells that a connection could not be made; the address
// stands before it already.
var dialling = regexp.MustCompile(`connection error: desc = "transport: Error while dialing: (?:dial tcp \S+: )?(?:connect: )?([^"]*)"`)

// refusedOnWindows is the text of a refused connection on Windows, and under Wine.
var refusedOnWindows = regexp.MustCompile(`connectex: (No connection could be made because the target machine actively refused it|Connection refused)\.`)

// hungUp is what gRPC says when a member closes a connection that does not begin as it
// expects. A read or a write may notice that first.
var hungUp = regexp.MustCompile(`connection error: desc = "error reading server preface: (EOF|[^"]*` + sockerr.ResetPattern + `)"|write tcp \S+ ` + sockerr.ResetPattern)

// cutOff is what gRPC says when a connection ends later. A peer port causes that, too.
var cutOff = regexp.MustCompile(`error reading from server: (EOF|read tcp \S+ ` + sockerr.ResetPattern + `)`)

// unconnected is how gRPC wraps any other reason why it has no connection.
var unconnected = regexp.MustCompile(`connection error: desc = ("(?:[^"\\]|\\.)*")`)

// statusPrefix is what gRPC puts before the text of a status.
var statusPrefix = regexp.MustCompile(`rpc error: code = \S+ desc = `)

// withoutGRPC takes gRPC's wrappings off a text.
func withoutGRPC(text string) string {
	text = strings.ReplaceAll(text, "; "+failure.AdviceWithoutTLS, "") // the command has flags for that
	if hungUp.MatchString(text) {
		text = strings.ReplaceAll(text, "; "+failure.AdvicePort, "") // the replacement has it
	}
	text = hungUp.ReplaceAllString(text, "the member closed the connection: if it uses TLS, give --ca or --tls, or --secret-file if it has a secret (a generated one admits only commands beside an instance: docs/guides/security.md); "+failure.AdvicePort)
	text = cutOff.ReplaceAllString(text, "the member closed the connection: if it is still running, "+failure.AdvicePort)
	text = refusedOnWindows.ReplaceAllString(text, "connection refused")
	text = dialling.ReplaceAllString(text, "$1")
	text = unconnected.ReplaceAllStringFunc(text, func(wrapped string) string {
		why, err := strconv.Unquote(unconnected.FindStringSubmatch(wrapped)[1])
		if err != nil {
			return wrapped
		}
		return view.Harmless(strings.TrimPrefix(why, "transport: ")) // it may have names from a stranger's certificate
	})
	return statusPrefix.ReplaceAllString(text, "")
}

// Reason is what a client's error says, without what is for programs.
func Reason(err error) string {
	if e, ok := errors.AsType[*client.ClientError](err); ok {
		return Reason(e.Err) // a timeout may wrap the error of its last attempt
	}
	text := err.Error()
	for _, known := range []error{client.ErrUnavailable, client.ErrLeaderUnavailable} { // which the caller has said
		text = strings.TrimPrefix(text, known.Error()+": ")
	}
	return withoutGRPC(text)
}
