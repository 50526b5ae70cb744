package decodelimit

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Proto checks a binary protobuf message. Nested messages count as items too.
func (l Limits) Proto(data []byte, m protoreflect.MessageDescriptor) *Error {
	return l.proto(data, m, 1, new(int))
}

func (l Limits) proto(data []byte, m protoreflect.MessageDescriptor, depth int, items *int) *Error {
	for len(data) > 0 {
		number, kind, tag := protowire.ConsumeTag(data)
		if tag < 0 {
			break
		}
		size := protowire.ConsumeFieldValue(number, kind, data[tag:])
		if size < 0 {
			break
		}
		// An unknown field is kept as bytes.
		if f := m.Fields().ByNumber(number); f != nil {
			var content []byte
			if kind == protowire.BytesType {
				content, _ = protowire.ConsumeBytes(data[tag:])
			}
			if over := l.protoField(content, f, depth, items); over != nil {
				over.Field = f.JSONName() // the outermost is set last
				return over
			}
		}
		data = data[tag+size:]
	}
	return nil
}

func (l Limits) protoField(content []byte, f protoreflect.FieldDescriptor, depth int, items *int) *Error {
	switch {
	case f.Message() != nil:
		*items++
		over := l.check(depth+1, *items, 0)
		if over == nil {
			over = l.proto(content, f.Message(), depth+1, items)
		}
		return over
	case !f.IsList():
	case f.Kind() == protoreflect.StringKind || f.Kind() == protoreflect.BytesKind:
		*items++
	default: // packed numbers take at least a byte each
		*items += max(1, len(content))
	}
	return l.check(depth, *items, 0)
}
