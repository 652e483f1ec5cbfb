package lockservice

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// hostWait bounds the calls that idle clients keep open on a server of the host, whose
// GracefulStop waits for each of them.
const hostWait = 3 * time.Second

// hosted is the service on a server of the host.
type hosted struct{ *Service }

// GetLocks cuts the long waits of scheduled jobs short. Callers can rely on waits of up to a minute.
func (h hosted) GetLocks(ctx context.Context, req *pb.GetLocksRequest) (*pb.GetLocksResponse, error) {
	if wait := req.GetWait().AsDuration(); wait > time.Minute && wait <= input.MaxWatch {
		req.Wait = durationpb.New(hostWait)
	}
	return h.Service.GetLocks(ctx, req)
}
