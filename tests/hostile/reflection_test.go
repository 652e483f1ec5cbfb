package hostile

import (
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/protobuf/reflect/protodesc"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"
)

// registerHostAPI does what the generated code of a host does.
var registerHostAPI = sync.OnceValue(func() error {
	api, err := protodesc.NewFile(&descriptorpb.FileDescriptorProto{
		Name: new("host/api.proto"), Package: new("host"), MessageType: []*descriptorpb.DescriptorProto{{Name: new("Secret")}},
	}, nil)
	if err != nil {
		return err
	}
	return protoregistry.GlobalFiles.RegisterFile(api)
})

// The host's descriptors are private, and can have any size.
func TestReflectionDescribesOnlyWhatTheMemberServes(t *testing.T) {
	if err := registerHostAPI(); err != nil {
		t.Fatal(err)
	}
	conn := dialGRPC(t, openMember(t, nil), insecure.NewCredentials())
	for _, method := range []string{reflection, "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo"} {
		stream, err := conn.NewStream(t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
		if err != nil {
			t.Fatal(err)
		}
		for symbol, want := range map[string]bool{
			"host.Secret": false, "raftlock.RaftLock": true, "raftlock.Members": true, "raftlock.Calls": true,
			"google.protobuf.Duration": true, "grpc.health.v1.Health": true,
			"grpc.reflection.v1.ServerReflection": true, "grpc.reflection.v1alpha.ServerReflection": true,
		} {
			_ = stream.SendMsg(&reflectionpb.ServerReflectionRequest{ // RecvMsg gets its error
				MessageRequest: &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: symbol},
			})
			answer := new(reflectionpb.ServerReflectionResponse)
			if err := stream.RecvMsg(answer); err != nil {
				t.Fatal(err)
			}
			if got := answer.GetFileDescriptorResponse() != nil; got != want {
				t.Errorf("%s describes %s: %v, want %v", method, symbol, got, want)
			}
		}
	}
}
