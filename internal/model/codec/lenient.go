package codec

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
)

// EachField visits the varint and bytes fields of b, in any order and any encoding. It is
// for frames between members, which need not have one encoding only.
func EachField(b []byte, visit func(protowire.Number, protowire.Type, uint64, []byte) error) error {
	for len(b) > 0 {
		num, typ, n := protowire.ConsumeTag(b)
		if n < 0 {
			return fmt.Errorf("%w: %w", ErrMalformed, protowire.ParseError(n))
		}
		b = b[n:]
		var number uint64
		var value []byte
		switch typ {
		case protowire.VarintType:
			number, n = protowire.ConsumeVarint(b)
		case protowire.BytesType:
			value, n = protowire.ConsumeBytes(b)
		default:
			return UnknownField("frame", num, typ)
		}
		if n < 0 {
			return fmt.Errorf("%w: %w", ErrMalformed, protowire.ParseError(n))
		}
		b = b[n:]
		if err := visit(num, typ, number, value); err != nil {
			return err
		}
	}
	return nil
}

// UnknownField is the error for a field that this build does not know.
func UnknownField(where string, num protowire.Number, typ protowire.Type) error {
	return fmt.Errorf("%w: unknown field %d (wire type %d) in the %s", ErrUnknownFormat, num, typ, where)
}
