package callstream

import "google.golang.org/grpc"

// An ObservingOption is a server option that checks no call. With any other, package embed serves no stream,
// because that could take calls past the option's check.
type ObservingOption interface {
	grpc.ServerOption
	AllowsStream()
}
