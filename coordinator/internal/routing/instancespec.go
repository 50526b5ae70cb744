package routing

import (
	"sync"

	"skerry.internal/coordinator/internal/links"
	declared "skerry.internal/internal/options"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var specOptions = sync.OnceValue(func() []declared.Option {
	return declared.Of((*skerryv1.InstanceSpec)(nil).ProtoReflect().Descriptor())
})

// SpecLevel returns the API level that an instance's spec needs, and a field that needs it.
func SpecLevel(spec *skerryv1.InstanceSpec) (level uint32, field string) {
	for _, o := range specOptions() {
		if o.GetSince() > level && spec.ProtoReflect().Has(o.Field) {
			level, field = o.GetSince(), "spec."+o.Field.JSONName()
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
