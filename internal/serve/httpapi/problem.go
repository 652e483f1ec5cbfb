package httpapi

import (
	"cmp"
	"fmt"
	"net/http"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/pb"
)

// problem is the body of an error, as in RFC 9457. Its type is the default, about:blank.
type problem struct {
	Title          string `json:"title"`
	Status         int    `json:"status"`
	Detail         string `json:"detail"`
	Code           string `json:"code"`
	OutcomeUnknown bool   `json:"outcome_unknown"`
	Holder         string `json:"holder,omitempty"`
}

func invalid(format string, args ...any) *problem {
	return &problem{Status: http.StatusBadRequest, Code: pb.ErrorCode_INVALID_ARGUMENT.String(), Detail: fmt.Sprintf(format, args...)}
}

func forbidden(why string) *problem {
	return &problem{Status: http.StatusForbidden, Code: pb.ErrorCode_PERMISSION_DENIED.String(), Detail: why}
}

func (p *problem) with(status int) *problem {
	p.Status = status
	return p
}

// statusOfCode lacks the codes of a member that cannot serve. These are 503.
var statusOfCode = map[pb.ErrorCode]int{
	pb.ErrorCode_INVALID_ARGUMENT:  http.StatusBadRequest,
	pb.ErrorCode_INVALID_TTL:       http.StatusBadRequest,
	pb.ErrorCode_PERMISSION_DENIED: http.StatusForbidden,
	pb.ErrorCode_LOCK_HELD:         http.StatusConflict,
	pb.ErrorCode_LOCK_NOT_FOUND:    http.StatusGone,
	pb.ErrorCode_LOCK_NOT_HELD:     http.StatusGone,
	pb.ErrorCode_NOT_LOCK_OWNER:    http.StatusGone,
	pb.ErrorCode_VERSION_MISMATCH:  http.StatusGone,
	pb.ErrorCode_NOT_WAITING:       http.StatusGone,
	pb.ErrorCode_WAIT_QUEUE_FULL:   http.StatusTooManyRequests,
	pb.ErrorCode_RATE_LIMITED:      http.StatusTooManyRequests,
	pb.ErrorCode_INTERNAL_ERROR:    http.StatusInternalServerError,
	pb.ErrorCode_TIMEOUT:           http.StatusGatewayTimeout,
}

// problemOf returns nil for nil.
func problemOf(refused *pb.ErrorDetail) *problem {
	if refused == nil {
		return nil
	}
	code, detail, outcome := refused.Code, refused.Message, failure.OutcomeIn(refused.Details)
	switch {
	case code == pb.ErrorCode_TIMEOUT && outcome == failure.OutcomeNotAcquired:
		code, detail = pb.ErrorCode_LOCK_HELD, "the lock was still held at the end of the wait"
	case code == pb.ErrorCode_NOT_WAITING:
		detail = "the request with this Idempotency-Key has ended: use a new key"
	}
	return &problem{
		Status: cmp.Or(statusOfCode[code], http.StatusServiceUnavailable), Code: code.String(), Detail: detail,
		OutcomeUnknown: outcome == failure.OutcomeUnknown, Holder: refused.Details["owner_id"],
	}
}
