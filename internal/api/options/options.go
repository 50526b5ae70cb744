package options

import (
	"cmp"
	"reflect"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Option is a field and its declaration.
type Option struct {
	Field protoreflect.FieldDescriptor
	*skerryv1.RequestOption
}

// Of returns the options of a message.
func Of(m protoreflect.MessageDescriptor) (all []Option) {
	for i := range m.Fields().Len() {
		if o := optionOf(m.Fields().Get(i)); o.RequestOption != nil {
			all = append(all, o)
		}
	}
	return all
}

// optionOf gives a field without a declaration that of the field of the same name in RunOptions.
func optionOf(field protoreflect.FieldDescriptor) Option {
	run := (*skerryv1.RunOptions)(nil).ProtoReflect().Descriptor().Fields()
	return Option{field, cmp.Or(declaration(field), declaration(run.ByName(field.Name())))}
}

func declaration(field protoreflect.FieldDescriptor) *skerryv1.RequestOption {
	if field == nil {
		return nil
	}
	return proto.GetExtension(field.Options(), skerryv1.E_Opt).(*skerryv1.RequestOption)
}

// FlagName is the option's name in the CLI.
func (o Option) FlagName() string {
	return cmp.Or(o.Flag, strings.ReplaceAll(o.Field.TextName(), "_", "-"))
}

// GoField returns the option's field in the generated struct of its message.
func (o Option) GoField(message reflect.Type) reflect.StructField {
	for field := range message.Fields() {
		if strings.Contains(field.Tag.Get("protobuf"), ",name="+o.Field.TextName()+",") {
			return field
		}
	}
	panic("no Go field for " + o.Field.FullName()) // a bug: options are never part of a oneof
}

func (o Option) inEffect(m protoreflect.Message) bool {
	value := m.Get(o.Field)
	return !value.Equal(protoreflect.ValueOfBool(false)) && !value.Equal(protoreflect.ValueOfString(cmp.Or(o.Off, "0")))
}

// Unsupported returns the first option in effect that a runner of an API level
// would silently ignore, or nil.
func Unsupported(m proto.Message, level uint32) protoreflect.FieldDescriptor {
	if level >= Level() {
		return nil
	}
	message := m.ProtoReflect()
	for i, fields := 0, message.Descriptor().Fields(); i < fields.Len(); i++ {
		if !message.Has(fields.Get(i)) {
			continue // each launch comes here, and reading a declaration is slow
		}
		if o := optionOf(fields.Get(i)); o.GetSince() > level && o.inEffect(message) {
			return o.Field
		}
	}
	return nil
}

// Level returns the API level of this build: the highest that an option declares.
var Level = sync.OnceValue(func() (level uint32) {
	protoregistry.GlobalFiles.RangeFilesByPackage("skerry.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Messages().Len() {
			for _, o := range Of(file.Messages().Get(i)) {
				level = max(level, o.Since)
			}
		}
		return true
	})
	return level
})
