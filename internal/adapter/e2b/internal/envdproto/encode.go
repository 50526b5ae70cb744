package envdproto

import (
	"fmt"
	"reflect"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Response encodes a struct whose JSON is the procedure's response. It leaves out the fields that
// the message lacks. It does not go through JSON, because output and listings are large.
func (p Procedure) Response(v any) ([]byte, error) {
	return appendMessage(nil, schema().ByName(p.response), reflect.ValueOf(v))
}

// appendMessage takes a struct, or a map from the names of fields.
func appendMessage(out []byte, m protoreflect.MessageDescriptor, v reflect.Value) (_ []byte, err error) {
	v = reflect.Indirect(v)
	add := func(name string, value reflect.Value) {
		if f := m.Fields().ByName(protoreflect.Name(name)); f != nil && err == nil {
			out, err = appendField(out, f, value)
		}
	}
	if t, isTime := reflect.TypeAssert[time.Time](v); isTime {
		v = reflect.ValueOf(map[string]int64{"seconds": t.Unix(), "nanos": int64(t.Nanosecond())})
	}
	if v.Kind() == reflect.Map {
		for i := range m.Fields().Len() {
			name := string(m.Fields().Get(i).Name())
			if value := v.MapIndex(reflect.ValueOf(name)); value.IsValid() {
				add(name, value)
			}
		}
		return out, err
	}
	for i := range v.NumField() {
		name, _, _ := strings.Cut(v.Type().Field(i).Tag.Get("json"), ",")
		add(name, v.Field(i))
	}
	return out, err
}

func appendField(out []byte, f protoreflect.FieldDescriptor, v reflect.Value) (_ []byte, err error) {
	var values []reflect.Value
	switch {
	case f.IsMap():
		for key, value := range v.Seq2() {
			values = append(values, reflect.ValueOf(map[string]string{"key": key.String(), "value": value.String()}))
		}
	case f.IsList():
		for _, value := range v.Seq2() {
			values = append(values, value)
		}
	case !v.IsZero():
		return appendValue(out, f, v)
	}
	for _, value := range values {
		out, err = appendValue(out, f, value)
		if err != nil {
			return nil, err
		}
	}
	return out, nil
}

func appendValue(out []byte, f protoreflect.FieldDescriptor, v reflect.Value) ([]byte, error) {
	varint := func(n uint64) []byte {
		return protowire.AppendVarint(protowire.AppendTag(out, f.Number(), protowire.VarintType), n)
	}
	delimited := func(content []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(out, f.Number(), protowire.BytesType), content)
	}
	switch kind := f.Kind(); {
	case kind == protoreflect.MessageKind:
		content, err := appendMessage(nil, f.Message(), v)
		return delimited(content), err
	case kind == protoreflect.BytesKind:
		return delimited(v.Bytes()), nil
	case kind == protoreflect.StringKind: // as in JSON, each byte that is not UTF-8 becomes U+FFFD
		return delimited([]byte(string([]rune(v.String())))), nil
	case kind == protoreflect.BoolKind:
		return varint(protowire.EncodeBool(v.Bool())), nil
	case kind == protoreflect.EnumKind:
		value := f.Enum().Values().ByName(protoreflect.Name(v.String()))
		if value == nil {
			return nil, fmt.Errorf("%s: E2B does not define the value %s", f.Name(), v.String())
		}
		return varint(uint64(value.Number())), nil
	case kind == protoreflect.Sint32Kind:
		return varint(protowire.EncodeZigZag(v.Int())), nil
	case v.CanUint():
		return varint(v.Uint()), nil
	}
	return varint(uint64(v.Int())), nil
}
