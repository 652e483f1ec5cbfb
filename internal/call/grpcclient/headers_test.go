package grpcclient

import (
	"reflect"
	"strings"
	"testing"

	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/internal/call/callctx"
)

func TestDropHeadersKeepsTheTraceAndOwnHeaders(t *testing.T) {
	const parent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
	for _, c := range []struct{ host, want []string }{
		{[]string{"authorization", "secret", "own", "forged"}, nil},
		{[]string{"traceparent", parent, "tracestate", "a=1", "cookie", "c"}, []string{"traceparent", parent, "tracestate", "a=1"}},
		{[]string{"traceparent", parent, "tracestate", "a=ü"}, []string{"traceparent", parent}},
		{[]string{"traceparent", parent, "tracestate", strings.Repeat("a", maxTraceHeader+1)}, []string{"traceparent", parent}},
		{[]string{"tracestate", "a=1"}, nil},
	} {
		ctx := callctx.AppendHeader(metadata.AppendToOutgoingContext(t.Context(), c.host...), "own", "1")
		client := new(Client)
		if client.outgoing(ctx) != ctx {
			t.Error("a client of Dial changes the metadata")
		}
		client.DropHeaders()
		got, _ := metadata.FromOutgoingContext(client.outgoing(ctx))
		if want := metadata.Pairs(append(c.want, "own", "1")...); !reflect.DeepEqual(got, want) {
			t.Errorf("it sends %v, want %v", got, want)
		}
	}
}
