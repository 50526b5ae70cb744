package routing

import (
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestSpecLevelIncludesMounts(t *testing.T) {
	for m, want := range map[*skerryv1.InstanceMount]struct {
		level uint32
		field string
	}{
		{Volume: "v", Subpath: "a"}:                  {5, "spec.mounts"},
		{NamedVolume: "v", Subpath: "a"}:             {6, "spec.mounts[0].subpath"},
		{NamedVolume: "v", Subpath: "a", Copy: true}: {6, "spec.mounts[0].copy"},
		{NamedVolume: "v", NoCopy: true}:             {6, "spec.mounts[0].noCopy"},
		{Tmpfs: true}:                                {6, "spec.mounts[0].tmpfs"},
	} {
		level, field := SpecLevel(&skerryv1.InstanceSpec{Mounts: []*skerryv1.InstanceMount{m}})
		if level != want.level || field != want.field {
			t.Errorf("%v: got %d for %s, want %v", m, level, field, want)
		}
	}
}
