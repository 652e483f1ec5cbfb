package grpcclient

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/pb"
)

// GetHistory implements diagnostics.Service.
func (c *Client) GetHistory(ctx context.Context) (*pb.History, error) {
	const attempt = 1500 * time.Millisecond // a member waits a second for a silent peer
	history := new(pb.History)
	switch err := c.diagnose(ctx, attempt, pb.Diagnostics_GetHistory_FullMethodName, new(pb.GetHistoryRequest), history); {
	case status.Code(err) == codes.Unimplemented:
		return diagnostics.Unsupported(), nil
	case err != nil:
		return nil, errors.New(status.Convert(err).Message())
	}
	return history, nil
}

// Report implements diagnostics.Service. It fails only if a repeat may succeed.
func (c *Client) Report(ctx context.Context, req *pb.ReportRequest) error {
	err := c.diagnose(ctx, time.Second, pb.Diagnostics_Report_FullMethodName, req, new(pb.ReportResponse))
	if isUnreached(err) {
		return err
	}
	return nil
}

func isUnreached(err error) bool {
	return status.Code(err) == codes.Unavailable || status.Code(err) == codes.DeadlineExceeded
}

// diagnose tries each endpoint once. Unlike an exchange, it leaves their health alone: a member
// may lack these methods, and that must not turn lock calls away from it.
func (c *Client) diagnose(ctx context.Context, attempt time.Duration, method string, request, answer proto.Message) error {
	if !c.Calls.Begin() {
		return status.Error(codes.Canceled, "the client is closed")
	}
	defer c.Calls.End()
	ctx, cancel := context.WithCancel(c.outgoing(ctx))
	defer cancel()
	defer context.AfterFunc(c.life, cancel)()
	err := status.Error(codes.Unavailable, "no member can be reached")
	for _, e := range c.pool.choose(ctx, laneUrgent, false, false) {
		if !isUnreached(err) || ctx.Err() != nil {
			break
		}
		if !c.pool.use(e) {
			continue
		}
		var header, trailer metadata.MD
		limited, stop := c.clock.WithTimeout(ctx, attempt)
		err = e.conn(laneUrgent).Invoke(c.pool.addressed(limited), method, request, answer, grpc.Header(&header), grpc.Trailer(&trailer))
		stop()
		c.pool.done(e)
		if why := c.hearHeaders(e, header, trailer); why != "" {
			err = status.Error(codes.Unavailable, why)
		}
	}
	return err
}

// NewReporter returns a reporter that ends with this client. logger may be nil.
func (c *Client) NewReporter(logger *slog.Logger) *diagnostics.Reporter {
	return diagnostics.NewReporter(diagnostics.Config{Life: c.life, Clock: c.clock, To: c, Logger: logger, Go: func(do func()) bool {
		if !c.Calls.Begin() {
			return false
		}
		go func() {
			defer c.Calls.End()
			do()
		}()
		return true
	}})
}
