package callctx

import (
	"context"

	"google.golang.org/grpc/metadata"
)

type headersKey struct{}

// AppendHeader adds gRPC metadata that this module needs. The client of an instance sends it, although
// it drops what the host has put into the context.
func AppendHeader(ctx context.Context, key, value string) context.Context {
	own := metadata.Join(HeadersOf(ctx), metadata.Pairs(key, value))
	return metadata.AppendToOutgoingContext(context.WithValue(ctx, headersKey{}, own), key, value)
}

// HeadersOf returns what AppendHeader has added. The caller must not change it.
func HeadersOf(ctx context.Context) metadata.MD {
	own, _ := ctx.Value(headersKey{}).(metadata.MD)
	return own
}
