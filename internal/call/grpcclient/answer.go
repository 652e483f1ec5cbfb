package grpcclient

import (
	"errors"
	"io"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// refusable is a generated response that can carry a refusal.
type refusable interface{ GetError() *pb.ErrorDetail }

// failureIn returns nil if an answer is what was asked for.
func failureIn(answer proto.Message) *failure.Failure {
	var refusal *pb.ErrorDetail
	if a, ok := answer.(refusable); ok {
		refusal = a.GetError()
	}
	return failureOfAnswer(refusal, isComplete(answer))
}

// failureOfAnswer returns nil for a complete answer without a refusal.
func failureOfAnswer(refusal *pb.ErrorDetail, complete bool) *failure.Failure {
	if refusal != nil && refusal.GetCode() != pb.ErrorCode_OK {
		return failureOfDetail(refusal, true)
	}
	if complete {
		return nil
	}
	f := unanswered(pb.ErrorCode_INTERNAL_ERROR, true, "the member's response has neither a result nor an error")
	f.Final = true
	return f
}

// isComplete reports whether an answer that does not refuse makes sense.
func isComplete(answer proto.Message) bool {
	switch a := answer.(type) {
	case *pb.AcquireResponse:
		return a.Acquired && a.Lock != nil
	case *pb.RenewResponse:
		return a.Renewed && a.Lock != nil
	case *pb.ReleaseResponse:
		return a.Released
	case *pb.EnqueueWaiterResponse:
		return a.Enqueued
	case *pb.CancelWaitResponse:
		return a.Cancelled
	case *pb.GetLockInfoResponse:
		return a.LockInfo != nil
	case *pb.BackoffAdviceResponse:
		return a.Advice != nil
	case *pb.GetStatusResponse:
		return a.RaftStatus != nil
	case *pb.HealthResponse:
		return a.HealthInfo != nil || a.Status != 0
	}
	return true
}

// unanswered is the failure of an attempt on which no member has decided.
func unanswered(code pb.ErrorCode, sent bool, why string) *failure.Failure {
	f := failure.Explained(code, failure.OutcomeNotProposed, "%s", why)
	if sent {
		f.Sent, f.Outcome = true, failure.OutcomeUnknown
	}
	return f
}

// failureOfDetail is what a member's ErrorDetail means. In an answer, as opposed to a
// gRPC status, a TIMEOUT is that of a wait.
func failureOfDetail(d *pb.ErrorDetail, inAnswer bool) *failure.Failure {
	f := &failure.Failure{Code: d.GetCode(), Message: input.Printable(d.GetMessage(), 4*maxShown), Sent: true, Answered: true}
	f.SetPublicDetails(d.GetDetails())
	f.Final = failure.IsRefusal(f.Code) || f.Code == pb.ErrorCode_INVALID_ARGUMENT || inAnswer && f.Code == pb.ErrorCode_TIMEOUT
	if f.Final || f.Outcome != failure.OutcomeRefused {
		return f
	}
	switch f.Code {
	case pb.ErrorCode_NOT_LEADER, pb.ErrorCode_NO_LEADER, pb.ErrorCode_RATE_LIMITED, pb.ErrorCode_PERMISSION_DENIED:
		f.Outcome = failure.OutcomeNotProposed
	default:
		f.Outcome = failure.OutcomeUnknown
	}
	return f
}

// failureOfStatus is what the gRPC status of an attempt means. One without an
// ErrorDetail does not come from a member's table, but from the connection, from
// something in between, or from a server of another kind. unfit means that the server cannot serve.
func failureOfStatus(err error, sent bool) (f *failure.Failure, unfit bool) {
	st := status.Convert(err)
	if st.Code() == codes.Unknown && errors.Is(err, io.EOF) { // the connection broke while gRPC sent the call again
		st = status.New(codes.Unavailable, err.Error())
	}
	for _, d := range st.Details() {
		if detail, ok := d.(*pb.ErrorDetail); ok && detail.GetCode() != pb.ErrorCode_OK {
			f = failureOfDetail(detail, false)
			return f, f.Code == pb.ErrorCode_NO_LEADER || f.Code == pb.ErrorCode_UNAVAILABLE
		}
	}
	f = unanswered(codeOfStatus(st.Code()), sent, input.Printable(st.Message(), 4*maxShown))
	switch st.Code() {
	case codes.Unimplemented:
		f.Outcome, unfit = failure.OutcomeNotProposed, true
		f.Reason = "it does not serve raftlock.RaftLock, or not this call: is this the client port of a raftlock member? (" + f.Reason + ")"
	case codes.Unauthenticated, codes.PermissionDenied, codes.InvalidArgument:
		f.Outcome = failure.OutcomeNotProposed
	}
	return f, unfit
}

func codeOfStatus(code codes.Code) pb.ErrorCode {
	switch code {
	case codes.DeadlineExceeded:
		return pb.ErrorCode_TIMEOUT
	case codes.ResourceExhausted:
		return pb.ErrorCode_RATE_LIMITED
	case codes.InvalidArgument:
		return pb.ErrorCode_INVALID_ARGUMENT
	case codes.Unauthenticated, codes.PermissionDenied:
		return pb.ErrorCode_PERMISSION_DENIED
	case codes.Unavailable, codes.Canceled, codes.Unimplemented, codes.FailedPrecondition, codes.Aborted:
		return pb.ErrorCode_UNAVAILABLE
	}
	return pb.ErrorCode_INTERNAL_ERROR
}
