package lockservice

import (
	"bytes"
	"errors"
	"fmt"

	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/encoding/protowire"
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
		if unmarshal(got.b, message) != nil {
			return badField("request", "is not a valid protobuf message, or has a string that is not UTF-8")
		}
		return nil
	}
}

// strictCodec decodes the requests of streams with unmarshal.
type strictCodec struct{ encoding.CodecV2 }

// Unmarshal implements encoding.CodecV2.
func (c strictCodec) Unmarshal(data mem.BufferSlice, v any) error {
	message, ok := v.(proto.Message)
	if _, unary := v.(*envelope); unary || !ok {
		return c.CodecV2.Unmarshal(data, v)
	}
	whole := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer whole.Free()
	return unmarshal(whole.ReadOnlyData(), message)
}

// unmarshal is proto.Unmarshal, but refuses groups, which proto3 does not have. Protobuf skips
// nested groups by recursion. So 16 kB could leave 1 MiB of stack to a call that waits.
func unmarshal(b []byte, message proto.Message) error {
	if !isProto3(b, message.ProtoReflect().Descriptor()) {
		return errors.New("the request is not a valid proto3 message")
	}
	return proto.Unmarshal(b, message)
}

// isProto3 reports whether all fields are whole, and none is a group. No request contains its
// own type, so the recursion is shallow.
func isProto3(b []byte, message protoreflect.MessageDescriptor) bool {
	for len(b) > 0 {
		number, kind, tag := protowire.ConsumeTag(b)
		if tag < 0 || kind == protowire.StartGroupType {
			return false
		}
		size := protowire.ConsumeFieldValue(number, kind, b[tag:])
		if size < 0 {
			return false
		}
		if field := message.Fields().ByNumber(number); kind == protowire.BytesType && field != nil && field.Message() != nil {
			if inner, _ := protowire.ConsumeBytes(b[tag:]); !isProto3(inner, field.Message()) {
				return false
			}
		}
		b = b[tag+size:]
	}
	return true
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
