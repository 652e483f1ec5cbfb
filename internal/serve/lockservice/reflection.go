package lockservice

import (
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	alphapb "google.golang.org/grpc/reflection/grpc_reflection_v1alpha"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/raftlock/raftlock/pb"
)

// registerReflection describes only the services of a member. By default, gRPC describes all
// protobuf files of the process. Those of the host are private, and can take any amount of memory.
func registerReflection(server reflection.GRPCServer) {
	files := new(protoregistry.Files)
	for _, file := range []protoreflect.FileDescriptor{
		pb.File_pb_raftlock_proto, pb.File_pb_members_proto, pb.File_pb_stream_proto, pb.File_pb_discovery_proto, pb.File_pb_diagnostics_proto,
		healthpb.File_grpc_health_v1_health_proto,
		reflectionpb.File_grpc_reflection_v1_reflection_proto, alphapb.File_grpc_reflection_v1alpha_reflection_proto,
	} {
		addWithImports(files, file)
	}
	options := reflection.ServerOptions{Services: server, DescriptorResolver: files, ExtensionResolver: new(protoregistry.Types)}
	reflectionpb.RegisterServerReflectionServer(server, reflection.NewServerV1(options))
	alphapb.RegisterServerReflectionServer(server, reflection.NewServer(options))
}

func addWithImports(files *protoregistry.Files, file protoreflect.FileDescriptor) {
	_ = files.RegisterFile(file) // another file may have imported it
	for i := range file.Imports().Len() {
		addWithImports(files, file.Imports().Get(i).FileDescriptor)
	}
}
