package decodelimit

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/pelletier/go-toml/v2"
	"go.yaml.in/yaml/v3"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/descriptorpb"
)

const plenty = 1 << 30

// measure returns the shape of a decoded value.
func measure(v any) (got Limits) {
	var children []any
	switch v := v.(type) {
	case []any:
		children = v
	case map[string]any:
		for _, child := range v {
			children = append(children, child)
		}
	default:
		return got
	}
	for _, child := range children {
		below := measure(child)
		got = Limits{max(got.Depth, below.Depth), got.Items + below.Items + 1}
	}
	got.Depth++
	return got
}

// refusesBelow requires that check sees at least the shape that a library built.
func refusesBelow(t *testing.T, built Limits, check func(Limits) *Error) {
	t.Helper()
	if built.Depth > 0 && check(Limits{built.Depth - 1, plenty}) == nil {
		t.Errorf("%d levels pass a lower limit", built.Depth)
	}
	if built.Items > 0 && check(Limits{plenty, built.Items - 1}) == nil {
		t.Errorf("%d items pass a lower limit", built.Items)
	}
}

func TestLimitsAreExactForPlainDocuments(t *testing.T) {
	text := []byte(`{"a": ["[[,\"", {"b": [1, 2]}], "c": 3}`)
	message, err := proto.Marshal(&descriptorpb.FileDescriptorProto{Dependency: []string{"a", "b"}, MessageType: []*descriptorpb.DescriptorProto{{}}})
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		shape Limits
		check func(Limits) *Error
	}{
		"JSON": {Limits{4, 7}, func(l Limits) *Error { return l.JSON(text) }},
		"TOML": {Limits{4, 7}, func(l Limits) *Error {
			return l.TOML("[a] # [[[\nb = [1, {c = '[[,'}]\nd = \"\"\"\n[x.y.z]\n\"\"\"\n[e]\n")
		}},
		"YAML":  {Limits{0, 5}, func(l Limits) *Error { return l.YAML("a:\n- http://b-c\n- [d, e]\n") }},
		"proto": {Limits{2, 3}, func(l Limits) *Error { return l.Proto(message, fileDescriptor) }},
	} {
		t.Run(name, func(t *testing.T) {
			if over := c.check(c.shape); over != nil {
				t.Error(over)
			}
			refusesBelow(t, c.shape, c.check)
		})
	}
}

func TestJSONNamesTheField(t *testing.T) {
	for text, want := range map[string]string{
		`{"a":{"x":1},"b":[1,2,3,4,5]}`:   "b",
		`{"a":{"b":{"c":1,"d":2,"e":3,"f`: "a.b",
		`[1,2,3,4,5,6]`:                   "",
	} {
		if over := (Limits{10, 5}).JSON([]byte(text)); over == nil || over.Field != want {
			t.Errorf("%s: %#v", text, over)
		}
	}
}

func FuzzJSON(f *testing.F) {
	for _, s := range []string{`{"a\\":["\"",{"b":[[],{}]}]}`, strings.Repeat("[", 200) + strings.Repeat("]", 200), "[" + strings.Repeat("0,", 200) + "0]"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var v any
		if Default.JSON(data); json.Unmarshal(data, &v) == nil {
			refusesBelow(t, measure(v), func(l Limits) *Error { return l.JSON(data) })
		}
	})
}

func FuzzTOML(f *testing.F) {
	for _, s := range []string{
		"a.'b'.\"c\" = [[1.5, 1979-05-27 07:32:00], {d.e = {f = []}}] # ]]\n[g.h]\ni = [\n[\n1]]\r\n",
		"a = [\"\"\"x\\\"\"\"\"\", '''y''''', '\\', \"\\\\\", '', \"\", [[[1]]]]\n",
		"a = \"\"\"\\\n  #\"\"\"\nb = [[['''''']]]\n[[c]]\n[[c.d]]\ne = 1\n[[c]]\n",
		"a = " + strings.Repeat("[", 200) + strings.Repeat("]", 200), "a = [" + strings.Repeat("{},", 200) + "]",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var v map[string]any
		if (Limits{1000, plenty}).TOML(text) != nil || toml.Unmarshal([]byte(text), &v) != nil {
			return
		}
		// The root and an empty table add a level. [[a]] is both an array and a table.
		built, headers := measure(v), strings.Count("\n"+strings.NewReplacer(" ", "", "\t", "").Replace(text), "\n[[")
		refusesBelow(t, Limits{built.Depth - 1 - headers, built.Items - headers}, func(l Limits) *Error { return l.TOML(text) })
	})
}

func countNodes(n *yaml.Node) int {
	count := 1
	for _, child := range n.Content {
		count += countNodes(child)
	}
	return count
}

func FuzzYAML(f *testing.F) {
	for _, s := range []string{
		"a:\n- b: &c [d, {e, f: g}, \"h\":i, ? j]\n-\t- *c\n? k\n: |\n  l\n", "-\u0085-\u2028-\u2029-\r-", "[" + strings.Repeat(`"":,`, 200) + "]",
		strings.Repeat("- ", 200), "%TAG ! long\n---\n!a b", "\ufeff%TAG ! long\n---\n!a b", "\xff\xfe-\x00\n\x00-\x00",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var doc yaml.Node
		if (Limits{0, plenty}).YAML(text) != nil || yaml.Unmarshal([]byte(text), &doc) != nil {
			return
		}
		refusesBelow(t, Limits{0, countNodes(&doc) / 3}, func(l Limits) *Error { return l.YAML(text) })
		var v any
		if (Limits{100, 10_000}).YAMLNode(&doc) == nil && doc.Decode(&v) == nil {
			refusesBelow(t, measure(v), func(l Limits) *Error { return l.YAMLNode(&doc) })
		}
	})
}

var fileDescriptor = (&descriptorpb.FileDescriptorProto{}).ProtoReflect().Descriptor()

func measureMessage(m protoreflect.Message) (got Limits) {
	add := func(f protoreflect.FieldDescriptor, v protoreflect.Value) {
		if got.Items++; f.Message() != nil {
			below := measureMessage(v.Message())
			got = Limits{max(got.Depth, below.Depth), got.Items + below.Items}
		}
	}
	for f, v := range m.Range {
		if f.IsList() {
			for i := range v.List().Len() {
				add(f, v.List().Get(i))
			}
		} else if f.Message() != nil {
			add(f, v)
		}
	}
	got.Depth++
	return got
}

func FuzzProto(f *testing.F) {
	deep := &descriptorpb.DescriptorProto{ReservedName: []string{"a"}}
	for range 200 {
		deep = &descriptorpb.DescriptorProto{NestedType: []*descriptorpb.DescriptorProto{deep}}
	}
	seed, err := proto.Marshal(&descriptorpb.FileDescriptorProto{MessageType: []*descriptorpb.DescriptorProto{deep}, PublicDependency: []int32{1, 2}})
	if err != nil {
		f.Fatal(err)
	}
	for _, s := range []string{string(seed), strings.Repeat("\x1a\x00", 200), "\x52\x03\x01\x02\x03", "\xfb\x01\xfc\x01\x22\x00"} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		m := &descriptorpb.FileDescriptorProto{}
		// A decoder that fails has spent its memory too.
		_ = proto.Unmarshal(data, m)
		if built := measureMessage(m.ProtoReflect()); built.Items > 0 {
			refusesBelow(t, built, func(l Limits) *Error { return l.Proto(data, fileDescriptor) })
		}
	})
}
