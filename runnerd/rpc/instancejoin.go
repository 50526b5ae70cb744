package rpc

import (
	"net/http"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/groupspec"
)

// applyJoin completes a spec from the instance that it joins, if it names one.
func (s instanceCalls) applyJoin(h http.Header, spec *skerryv1.InstanceSpec) error {
	if spec.Join == "" {
		return nil
	}
	if err := s.submitter.current().Networks.needNamespaces("spec.join", "a join"); err != nil {
		return err
	}
	target, err := s.submitter.instance(h, spec.Join)
	if err != nil {
		return inField("spec.join", err)
	}
	if err := s.submitter.checkInstanceAccess(h, target); err != nil {
		return inField("spec.join", err)
	}
	spec.HostNetwork = spec.HostNetwork || target.Record().Status.Spec.HostNetwork // which refuses the join
	return groupspec.Join(spec, target.Status().Spec)
}
