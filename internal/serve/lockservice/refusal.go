package lockservice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/pb"
)

// statusOfCode is the gRPC status that goes with each code. A code that the
// table of locks refuses with has none here: it travels in the answer, with
// status OK.
var statusOfCode = map[pb.ErrorCode]codes.Code{
	pb.ErrorCode_INVALID_ARGUMENT:  codes.InvalidArgument,
	pb.ErrorCode_NOT_LEADER:        codes.FailedPrecondition,
	pb.ErrorCode_NO_LEADER:         codes.Unavailable,
	pb.ErrorCode_UNAVAILABLE:       codes.Unavailable,
	pb.ErrorCode_RATE_LIMITED:      codes.ResourceExhausted,
	pb.ErrorCode_TIMEOUT:           codes.DeadlineExceeded,
	pb.ErrorCode_PERMISSION_DENIED: codes.PermissionDenied,
	pb.ErrorCode_INTERNAL_ERROR:    codes.Internal,

	pb.ErrorCode_REPLICATION_FAILURE: codes.Unavailable,
}

// inBand reports whether a refusal is part of the answer: the table has decided,
// a wait that is over included.
func inBand(detail *pb.ErrorDetail) bool {
	return failure.IsRefusal(detail.Code) ||
		detail.Code == pb.ErrorCode_TIMEOUT && failure.OutcomeIn(detail.Details) == failure.OutcomeNotAcquired
}

// statusOf is the gRPC error that carries a detail.
func statusOf(detail *pb.ErrorDetail) error { return statusWith(statusCodeOf(detail), detail) }

func statusCodeOf(detail *pb.ErrorDetail) codes.Code {
	if failure.IsRefusal(detail.Code) {
		return codes.FailedPrecondition // a decision, where the answer has no place for one
	}
	return cmp.Or(statusOfCode[detail.Code], codes.Internal)
}

func statusWith(code codes.Code, detail *pb.ErrorDetail) error {
	st := status.New(code, detail.Message)
	if with, err := st.WithDetails(detail); err == nil {
		st = with
	}
	return st.Err()
}

// isOurs reports whether a call comes from this project's client.
func isOurs(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, ClusterHeader)) > 0
}

// forOthers is an error of a member that cannot serve, as other clients need it. They
// stay at a member whose error has an ErrorDetail, unless that is a NOT_LEADER that
// names no leader.
func forOthers(err error) error {
	st := status.Convert(err)
	for _, d := range st.Details() {
		detail, ok := d.(*pb.ErrorDetail)
		switch {
		case !ok:
		case detail.GetCode() == pb.ErrorCode_NO_LEADER:
			detail.Code = pb.ErrorCode_NOT_LEADER
			delete(detail.Details, "leader_address")
			return statusWith(st.Code(), detail)
		case detail.GetCode() == pb.ErrorCode_UNAVAILABLE:
			return status.Error(st.Code(), st.Message())
		}
	}
	return err
}

// refusal is a call that has failed, before it is known whether its answer has a
// place for the reason.
type refusal struct{ detail *pb.ErrorDetail }

func (r refusal) Error() string { return r.detail.Message }

// GRPCStatus makes a refusal that is returned as it is a status.
func (r refusal) GRPCStatus() *status.Status { return status.Convert(statusOf(r.detail)) }

// settle splits the error of a call into what its answer says and what its
// status says.
func settle(err error) (*pb.ErrorDetail, error) {
	var refused refusal
	if errors.As(err, &refused) && inBand(refused.detail) {
		return refused.detail, nil
	}
	return nil, err
}

// detailOf is what an error of a client says on the wire.
func (s *Service) detailOf(err error) *pb.ErrorDetail {
	detail, worded := &pb.ErrorDetail{Code: codeOf(err)}, err
	if ce, ok := errors.AsType[*client.ClientError](err); ok {
		detail.Details = maps.Clone(ce.Details)
		if ce.Err != nil {
			worded = ce.Err
		}
	}
	detail.Message = worded.Error()
	if detail.Details == nil {
		detail.Details = map[string]string{}
	}
	if invalid, ok := errors.AsType[*client.ValidationError](err); ok && detail.Details["field"] == "" {
		detail.Details["field"] = invalid.Field
	}
	if errors.Is(err, client.ErrOutcomeUnknown) {
		detail.Details[failure.DetailOutcome] = failure.OutcomeUnknown.String()
	}
	detail.Message = strings.ToValidUTF8(detail.Message, "\uFFFD")
	for key, value := range detail.Details {
		detail.Details[key] = strings.ToValidUTF8(value, "\uFFFD")
	}
	return detail
}

// codeOf is the code of an error: the one that it bears, otherwise the first
// whose error it is, by the table of package client.
func codeOf(err error) pb.ErrorCode {
	if ce, ok := errors.AsType[*client.ClientError](err); ok && ce.Code != pb.ErrorCode_ERROR_CODE_UNSPECIFIED && ce.Code != pb.ErrorCode_OK {
		return ce.Code
	}
	for _, number := range slices.Sorted(maps.Keys(pb.ErrorCode_name)) {
		code := pb.ErrorCode(number)
		if code == pb.ErrorCode_OK || code == pb.ErrorCode_ERROR_CODE_UNSPECIFIED || code == pb.ErrorCode_NOT_LEADER {
			continue // to say NOT_LEADER one must know that
		}
		if errors.Is(err, client.ErrorFromCode(code)) {
			return code
		}
	}
	switch {
	case errors.Is(err, client.ErrClientClosed), errors.Is(err, context.Canceled):
		return pb.ErrorCode_UNAVAILABLE
	case errors.Is(err, context.DeadlineExceeded):
		return pb.ErrorCode_TIMEOUT
	}
	return pb.ErrorCode_INTERNAL_ERROR
}

// unavailable refuses a call that another member may serve.
func unavailable(why string) error {
	return refusal{&pb.ErrorDetail{Code: pb.ErrorCode_UNAVAILABLE, Message: why, Details: failure.OutcomeNotProposed.Details()}}
}

// badField is the refusal of a message before any client has seen it.
func badField(field, why string) error { return statusOf(fieldDetail(field, why)) }

// badTime is badField for a duration or a time that is none.
func badTime(field, kind string, seconds int64, nanos int32) error {
	value := fmt.Sprintf("%d s and %d ns", seconds, nanos)
	detail := fieldDetail(field, "is not a "+kind+": "+value)
	detail.Details["value"] = value
	return statusOf(detail)
}

// tooLarge is badField for a request of too many bytes.
func tooLarge(size, limit int) error {
	return overLimit(fmt.Sprintf("has %d bytes, at most %d are allowed", size, limit), strconv.Itoa(size), limit)
}

// overLimit is badField for a request that has too much of something.
func overLimit(why, value string, limit int) error {
	detail := fieldDetail("request", why)
	detail.Details["value"], detail.Details["min"], detail.Details["max"] = value, "0", strconv.Itoa(limit)
	return statusOf(detail)
}

func fieldDetail(field, why string) *pb.ErrorDetail {
	return &pb.ErrorDetail{
		Code:    pb.ErrorCode_INVALID_ARGUMENT,
		Message: client.ErrInvalidArgument.Error() + ": " + client.NewValidationError(field, nil, field+" "+why).Error(),
		Details: map[string]string{"field": field, failure.DetailOutcome: failure.OutcomeNotProposed.String()},
	}
}
