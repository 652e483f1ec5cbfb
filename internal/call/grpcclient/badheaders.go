package grpcclient

import (
	"context"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// gRPC reports metadata that it cannot send as an internal error. The client does not check it
// beforehand, because an interceptor may still remove or encode it. Nor does it send the call without
// that header, because the call could then have the rights of another identity.

// headerRefusal matches what gRPC says if it does not send a call because of its metadata.
var headerRefusal = regexp.MustCompile(`^header key "|^there is an empty key in the header|^header list size to send`)

// isRefusedHeader reports whether an attempt has failed because of its metadata. err may be nil.
func isRefusedHeader(ctx context.Context, err error, sent bool) bool {
	if status.Code(err) != codes.Internal {
		return false
	}
	text := status.Convert(err).Message()
	if !sent {
		return headerRefusal.MatchString(text)
	}
	all, _ := metadata.FromOutgoingContext(ctx)
	return len(all["connection"]) > 0 && strings.Contains(text, "PROTOCOL_ERROR") // gRPC sends it, but no server takes it
}

// refusedHeader is the failure of such an attempt. It shows no value, which could be a credential.
func refusedHeader(err error, sent bool) *failure.Failure {
	why := input.Printable(status.Convert(err).Message(), 4*maxShown)
	if sent {
		why = `HTTP/2 does not allow the header key "connection"`
	}
	f := unanswered(pb.ErrorCode_INVALID_ARGUMENT, sent, "the call's outgoing gRPC metadata cannot be sent: "+why)
	f.Final = true
	return f
}
