package routing

import (
	"fmt"
	"sync"

	"skerry.internal/coordinator/internal/fleet/links"
	declared "skerry.internal/internal/api/options"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var specOptions = sync.OnceValue(func() []declared.Option {
	return declared.Of((*skerryv1.InstanceSpec)(nil).ProtoReflect().Descriptor())
})

var mountOptions = sync.OnceValue(func() []declared.Option {
	return declared.Of((*skerryv1.InstanceMount)(nil).ProtoReflect().Descriptor())
})

// namedSubpathLevel is the first at which a named volume can have a subpath.
const namedSubpathLevel = 6

// SpecLevel returns the API level that an instance's spec needs, and a field that needs it.
func SpecLevel(spec *skerryv1.InstanceSpec) (level uint32, field string) {
	for _, o := range specOptions() {
		if o.GetSince() > level && spec.ProtoReflect().Has(o.Field) {
			level, field = o.GetSince(), "spec."+o.Field.JSONName()
		}
	}
	for i, m := range spec.GetMounts() {
		for _, o := range mountOptions() {
			since := o.GetSince()
			if o.Field.Name() == "subpath" && m.GetNamedVolume() != "" && !m.GetCopy() {
				since = namedSubpathLevel
			}
			if since > level && m.ProtoReflect().Has(o.Field) {
				level, field = since, fmt.Sprintf("spec.mounts[%d].%s", i, o.Field.JSONName())
			}
		}
	}
	return level, field
}

// checkSpecLevel refuses a request with a spec of which the runner would ignore a part.
func checkSpecLevel(l *links.Link, req any) error {
	var spec *skerryv1.InstanceSpec
	switch req := req.(type) {
	case *skerryv1.StartInstanceRequest:
		spec = req.GetSpec()
	case *skerryv1.ImportInstanceRequest:
		spec = req.GetRecord().GetInstance().GetSpec()
	default:
		return nil
	}
	if level, field := SpecLevel(spec); level > l.APILevel {
		return TooOld(l, field, "this option")
	}
	return nil
}
