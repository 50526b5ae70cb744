package state

import (
	"maps"
	"slices"
	"testing"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// The property tests check that each descriptor has the type of its field.
func TestEveryCommandAndTableHasADescriptor(t *testing.T) {
	described := map[protoreflect.OneofDescriptor][]protoreflect.Name{commandOp(): slices.Collect(maps.Keys(commands)), snapshotRecord(): {"header", "applied"}}
	for _, table := range tables {
		described[snapshotRecord()] = append(described[snapshotRecord()], table.record)
	}
	for oneof, names := range described {
		for i := range oneof.Fields().Len() {
			if field := oneof.Fields().Get(i); !slices.Contains(names, field.Name()) {
				t.Errorf("%s has no descriptor", field.FullName())
			}
		}
		if len(names) > oneof.Fields().Len() {
			t.Errorf("%s has %d fields, but %d descriptors", oneof.FullName(), oneof.Fields().Len(), len(names))
		}
	}
	for name, c := range commands {
		if c.version < 1 || c.version > HighestCommand {
			t.Errorf("%s has version %d, but HighestCommand is %d", name, c.version, HighestCommand)
		}
	}
}
