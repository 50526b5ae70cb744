package envdproto

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	"skerry.internal/internal/format/decodelimit"
)

// Procedure has the messages of one procedure.
type Procedure struct{ request, response protoreflect.Name }

// Lookup returns the procedure with a path, such as "/process.Process/List". It panics if that has no definition.
func Lookup(path string) Procedure {
	names, ok := procedures[path]
	if !ok {
		panic("envdproto: no messages are defined for " + path)
	}
	return Procedure{names[0], names[1]}
}

// RequestAsJSON converts an untrusted request. It refuses unknown fields and values, so that no feature is ignored.
func (p Procedure) RequestAsJSON(data []byte) ([]byte, error) {
	m := dynamicpb.NewMessage(schema().ByName(p.request))
	if over := decodelimit.Default.Proto(data, m.Descriptor()); over != nil {
		return nil, fmt.Errorf("the request is too large: %w", over)
	}
	if err := proto.Unmarshal(data, m); err != nil {
		return nil, fmt.Errorf("the request is not valid protobuf: %w", err)
	}
	if err := protorange.Range(m, refuseUnknown); err != nil {
		return nil, err
	}
	return protojson.Marshal(m)
}

func refuseUnknown(at protopath.Values) error {
	last := at.Index(-1)
	if last.Step.Kind() == protopath.UnknownAccessStep {
		number, _, _ := protowire.ConsumeTag(last.Value.Bytes())
		return fmt.Errorf("field %d of request%s is not supported by Skerry, or has another type; leave it out", number, at.Path[1:len(at.Path)-1])
	}
	if f := last.Step.FieldDescriptor(); f != nil && f.Enum() != nil && f.Enum().Values().ByNumber(last.Value.Enum()) == nil {
		return fmt.Errorf("%s: the value %d is not supported by Skerry; use one that E2B defines", f.Name(), last.Value.Enum())
	}
	return nil
}
