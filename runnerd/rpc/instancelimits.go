package rpc

import (
	"context"

	"skerry.internal/internal/api/resources"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// limitInstance allows the limits that a start would.
func limitInstance(ctx context.Context, s *submitter, x *instances.Instance, to *skerryv1.InstanceLimits) error {
	const prefix = "limits."
	r, err := resources.Parse(prefix, &skerryv1.InstanceSpec{Cpus: to.GetCpus(), Memory: to.GetMemory()})
	if err != nil {
		return err
	}
	if !x.Record().Stored() { // otherwise the pilot that resumes it checks them
		if err := r.Check(prefix, capacity(s.engine, s.current().MaxResources)); err != nil {
			return err
		}
	}
	return instances.SetLimits(ctx, x, instancestate.SetLimits{To: to, Memory: r.Memory})
}
