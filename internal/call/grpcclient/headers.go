package grpcclient

import (
	"context"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/internal/call/callctx"
)

// maxTraceHeader is how long a header of a trace may be. Package oteltrace reads no longer one.
const maxTraceHeader = 2 << 10

// DropHeaders makes the client ignore the gRPC metadata in its callers' contexts, as a member in process
// does. It still sends a W3C trace, and the headers of callctx.AppendHeader. Call it before the first call.
func (c *Client) DropHeaders() { c.dropsHeaders = true }

// outgoing returns the context of a call with only the metadata that this client sends.
func (c *Client) outgoing(ctx context.Context) context.Context {
	if !c.dropsHeaders {
		return ctx
	}
	all, _ := metadata.FromOutgoingContext(ctx)
	if len(all) == 0 {
		return ctx
	}
	return metadata.NewOutgoingContext(ctx, metadata.Join(callctx.HeadersOf(ctx), traceIn(all)))
}

// traceIn leaves out what gRPC would refuse: a service may have copied these headers from its own caller.
func traceIn(all metadata.MD) metadata.MD {
	trace := metadata.MD{}
	for _, key := range [...]string{"traceparent", "tracestate"} {
		value := strings.Join(all[key], ",")
		isUnprintable := strings.ContainsFunc(value, func(r rune) bool { return r < ' ' || r > '~' })
		if value == "" || len(value) > maxTraceHeader || isUnprintable {
			break // a state means nothing without its parent
		}
		trace[key] = all[key]
	}
	return trace
}
