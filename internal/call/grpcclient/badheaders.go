package grpcclient

import (
	"context"
	"maps"
	"regexp"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

// gRPC reports metadata that it cannot send as an internal error. The client does not check it
// beforehand, because an interceptor may still remove or encode it.

// maxKeptHeader is how long a header may be that withSendableHeaders keeps. A member accepts 64 KiB in all.
const maxKeptHeader = 16 << 10

var (
	// headerRefusal matches what gRPC says if it does not send a call because of its metadata.
	headerRefusal = regexp.MustCompile(`^header key "|^there is an empty key in the header|^header list size to send`)
	validKey      = regexp.MustCompile(`^[0-9a-z_.-]+$`)
)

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

// servesGrant reports whether the call keeps or ends what its caller has. Its failure would lose a lock, or
// strand it. A forced release does not count: without a header, it could have the rights of another identity.
func (x *exchange) servesGrant() bool {
	return x.Op == retry.Release && !x.lock.Force || x.Op == retry.Renew || x.Op == retry.CancelWait
}

// withSendableHeaders leaves out the headers that gRPC refuses. The others may be the credentials.
func withSendableHeaders(ctx context.Context) context.Context {
	all, _ := metadata.FromOutgoingContext(ctx) // a copy
	maps.DeleteFunc(all, func(key string, values []string) bool {
		value := strings.Join(values, ",")
		isBadText := !strings.HasSuffix(key, "-bin") && isUnprintable(value)
		return !validKey.MatchString(key) || key == "connection" || isBadText || len(value) > maxKeptHeader
	})
	return metadata.NewOutgoingContext(ctx, all)
}

func isUnprintable(value string) bool {
	return strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' })
}
