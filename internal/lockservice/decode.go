package lockservice

import (
	"bytes"
	"fmt"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/runtime/protoiface"
	"google.golang.org/protobuf/types/known/emptypb"
)

// maxMessage is how large a request may be.
const maxMessage = 4 << 20

// decoder is gRPC's decoder of a request, made to answer a broken one with
// INVALID_ARGUMENT. gRPC itself would answer INTERNAL, before a handler could say
// anything. So it is handed a message that
// takes whatever comes, and the bytes are decoded here.
func decoder(receive func(any) error) func(any) error {
	return func(v any) error {
		message, ok := v.(proto.Message)
		if !ok {
			return receive(v)
		}
		got := new(envelope)
		if err := receive(got); err != nil {
			return err
		}
		if len(got.b) > maxMessage {
			return badField("request", fmt.Sprintf("has %d bytes, at most %d are allowed", len(got.b), maxMessage))
		}
		if proto.Unmarshal(got.b, message) != nil {
			return badField("request", "is not a valid protobuf message, or has a string that is not UTF-8")
		}
		return nil
	}
}

// envelope is a message that is its bytes, whatever they are.
type envelope struct{ b []byte }

// Reset implements what package proto calls before it decodes.
func (e *envelope) Reset() { e.b = nil }

// ProtoReflect implements proto.Message.
func (e *envelope) ProtoReflect() protoreflect.Message {
	return envelopeMessage{(*emptypb.Empty)(nil).ProtoReflect(), e}
}

type envelopeMessage struct {
	protoreflect.Message
	envelope *envelope
}

func (m envelopeMessage) Interface() protoreflect.ProtoMessage { return m.envelope }

func (m envelopeMessage) IsValid() bool { return true }

func (m envelopeMessage) ProtoMethods() *protoiface.Methods {
	return &protoiface.Methods{
		Unmarshal: func(in protoiface.UnmarshalInput) (protoiface.UnmarshalOutput, error) {
			m.envelope.b = bytes.Clone(in.Buf) // which gRPC uses again
			return protoiface.UnmarshalOutput{Flags: protoiface.UnmarshalInitialized}, nil
		},
	}
}
