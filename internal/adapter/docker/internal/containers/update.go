package containers

import (
	"cmp"
	"context"
	"math"
	"net/http"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/events"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// minMemory is Docker's.
const minMemory = 6 << 20

// update changes the record only after the runner has accepted the limits. It continues if the client leaves.
func update(b *box, w http.ResponseWriter, r *http.Request) error {
	var q container.UpdateConfig
	if err := protocol.Decode(r, &q); err != nil {
		return err
	}
	b.busy.Lock()
	defer b.busy.Unlock()
	now := b.get()
	if now.removed {
		return missing(b.id)
	}
	next, err := updated(now.HostConfig, q)
	if err != nil {
		return err
	}
	if err := sendLimits(b.ctx, b, limitsOf(&next, q.Resources)); err != nil {
		return err
	}
	b.update(func(r *record) { r.HostConfig = next })
	if err := b.save(); err != nil {
		return err
	}
	asked := &draft{t: b.t, record: record{HostConfig: container.HostConfig{Resources: q.Resources}}}
	for _, name := range asked.unapplied() {
		asked.warn("Skerry does not apply the option %s", name)
	}
	b.t.cfg.Warn(asked.warnings...)
	b.event(events.ActionUpdate)
	return protocol.JSON(w, http.StatusOK, container.UpdateResponse{Warnings: asked.warnings})
}

// updated keeps the values for which the request has zero.
func updated(h container.HostConfig, q container.UpdateConfig) (container.HostConfig, error) {
	h.Memory = cmp.Or(q.Memory, h.Memory)
	h.MemorySwap = cmp.Or(q.MemorySwap, h.MemorySwap)
	h.NanoCPUs = cmp.Or(q.NanoCPUs, h.NanoCPUs)
	h.CPUPeriod = cmp.Or(q.CPUPeriod, h.CPUPeriod)
	h.CPUQuota = cmp.Or(q.CPUQuota, h.CPUQuota)
	h.CPUShares = cmp.Or(q.CPUShares, h.CPUShares)
	if q.PidsLimit != nil {
		h.PidsLimit = new(max(*q.PidsLimit, 0))
	}
	if q.RestartPolicy.Name != "" {
		h.RestartPolicy = q.RestartPolicy
	}
	switch err := container.ValidateRestartPolicy(h.RestartPolicy); {
	case err != nil:
		return h, invalid("%.300v", err)
	case h.AutoRemove && !h.RestartPolicy.IsNone():
		return h, protocol.Errorf(http.StatusConflict, "AutoRemove conflicts with a restart policy; create the container without --rm")
	case q.Memory != 0 && q.Memory < minMemory:
		return h, invalid("Memory: %d bytes is too little; use at least 6MB", q.Memory)
	case q.NanoCPUs < 0 || q.CPUPeriod < 0 || q.CPUShares < 0:
		return h, invalid("NanoCpus, CpuPeriod and CpuShares cannot be negative; use 0 to keep a value")
	case changesCPUs(q.Resources) && h.NanoCPUs > 0 && (h.CPUPeriod > 0 || h.CPUQuota > 0):
		return h, protocol.Errorf(http.StatusConflict, "Conflicting options: --cpus cannot be combined with --cpu-period or --cpu-quota; update the one that the container has")
	}
	return h, nil
}

func changesCPUs(q container.Resources) bool {
	return q.NanoCPUs != 0 || q.CPUPeriod != 0 || q.CPUQuota != 0
}

func cpusOf(h *container.HostConfig) float64 {
	if h.CPUQuota > 0 {
		return float64(h.CPUQuota) / float64(cmp.Or(h.CPUPeriod, 100_000))
	}
	return float64(h.NanoCPUs) / 1e9
}

// limitsOf returns those limits of h that a request has set.
func limitsOf(h *container.HostConfig, q container.Resources) *skerryv1.InstanceLimits {
	limits := &skerryv1.InstanceLimits{}
	if changesCPUs(q) {
		limits.Cpus = new(cpusOf(h))
	}
	if q.Memory != 0 {
		limits.Memory = new(size(h.Memory))
	}
	if q.CPUShares != 0 {
		limits.CpuShares = new(uint32(min(h.CPUShares, math.MaxUint32)))
	}
	if q.PidsLimit != nil {
		limits.MaxProcesses = new(uint32(min(*h.PidsLimit, math.MaxUint32)))
	}
	return limits
}

// sendLimits does nothing for a container without an instance, which gets them at its start.
func sendLimits(ctx context.Context, b *box, to *skerryv1.InstanceLimits) error {
	if to.Cpus == nil && to.Memory == nil && to.CpuShares == nil && to.MaxProcesses == nil {
		return nil
	}
	id, err := instance{b}.id(ctx)
	if id == "" {
		return err
	}
	res, err := protocol.Call(ctx, b.t.cfg.API.Instances.UpdateInstance, &skerryv1.UpdateInstanceRequest{InstanceId: id, Limits: to})
	if err != nil {
		return err
	}
	s := res.Instance.GetSpec()
	if ignored(to.Cpus, s.GetCpus()) || ignored(to.Memory, s.GetMemory()) || ignored(to.CpuShares, s.GetCpuShares()) || ignored(to.MaxProcesses, s.GetMaxProcesses()) {
		return protocol.Unsupported("a change of limits on runner "+res.Instance.GetRunner()+", because the cluster is too old", "ask an admin to upgrade it")
	}
	return nil
}

func ignored[T comparable](asked *T, got T) bool { return asked != nil && *asked != got }
