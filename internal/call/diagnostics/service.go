package diagnostics

import (
	"context"

	"github.com/raftlock/raftlock/pb"
)

// MaxBlockages is how many a history lists.
const MaxBlockages = 100

// Service is pb.Diagnostics as the clients of this module offer it. The public interfaces cannot get new methods.
type Service interface {
	// GetHistory returns a message that belongs to the caller.
	GetHistory(context.Context) (*pb.History, error)
	// Report may keep the parts of the request.
	Report(context.Context, *pb.ReportRequest) error
}

// Of returns the Service of a client. A client that has none gets one that says so.
func Of(client any) Service {
	if s, ok := client.(Service); ok {
		return s
	}
	return unsupported{}
}

// Unsupported is the history of a server without pb.Diagnostics.
func Unsupported() *pb.History {
	return &pb.History{Notes: []string{"Contention, events and deadlocks are unavailable: the member does not serve raftlock.Diagnostics."}}
}

type unsupported struct{}

func (unsupported) GetHistory(context.Context) (*pb.History, error) { return Unsupported(), nil }
func (unsupported) Report(context.Context, *pb.ReportRequest) error { return nil }
