package lockservice

import (
	"context"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/pb"
)

// RegisterDiagnostics adds pb.Diagnostics to a server of the host. Register leaves it out, because
// the host's interceptors may guard only the services that they know.
func (s *Service) RegisterDiagnostics(registrar grpc.ServiceRegistrar) {
	s.registerDiagnostics(registrar, false)
}

func (s *Service) registerDiagnostics(registrar grpc.ServiceRegistrar, own bool) {
	registrar.RegisterService(s.wrap(pb.Diagnostics_ServiceDesc, own), diagnosticsServer{service: s})
}

type diagnosticsServer struct {
	pb.UnimplementedDiagnosticsServer
	service *Service
}

// GetHistory implements pb.DiagnosticsServer. Its answer counts as a listing.
func (d diagnosticsServer) GetHistory(ctx context.Context, _ *pb.GetHistoryRequest) (history *pb.History, _ error) {
	s := d.service
	end, err := s.beginListing(ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	err = s.carry(ctx, false, func(ctx context.Context) (err error) {
		history, err = s.locks.GetHistory(ctx)
		return err
	})
	if err != nil {
		return nil, err
	}
	return history, s.unread.admit(ctx, history)
}

// Report implements pb.DiagnosticsServer.
func (d diagnosticsServer) Report(ctx context.Context, req *pb.ReportRequest) (*pb.ReportResponse, error) {
	s := d.service
	return new(pb.ReportResponse), s.carry(ctx, false, func(ctx context.Context) error { return s.locks.Report(ctx, req) })
}
