package rpc

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/npu/manifest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ListWorkloads implements NPUService.
func (s npuCalls) ListWorkloads(_ context.Context, req *connect.Request[skerryv1.ListWorkloadsRequest]) (*connect.Response[skerryv1.ListWorkloadsResponse], error) {
	c := callerOf(req.Header())
	out := &skerryv1.ListWorkloadsResponse{}
	if s.workloads == nil {
		return connect.NewResponse(out), nil
	}
	all := s.workloads.Catalogue()
	for _, w := range all.Workloads() {
		out.Workloads = append(out.Workloads, s.apiWorkload(w))
	}
	if c.Admin {
		for _, p := range all.Problems() {
			out.Problems = append(out.Problems, p.String())
		}
	}
	return connect.NewResponse(out), nil
}

func (s npuCalls) apiWorkload(w *manifest.Workload) *skerryv1.Workload {
	out := &skerryv1.Workload{Id: w.ID, Label: w.Label, Description: w.Description, ConfigSchema: string(w.Schema), ConfigRequired: w.ConfigRequired,
		EnvironmentRequired: w.Environment.Required, MinDevices: uint32(w.Chips.Min), MaxDevices: uint32(w.Chips.Max), DefaultDevices: uint32(w.Chips.Default),
		TimeoutS: uint32(min(w.TimeLimit, s.current().MaxTimeout) / time.Second), Unavailable: s.unavailable(w),
		MinNodes: uint32(w.Nodes.Min), MaxNodes: uint32(w.Nodes.Max)}
	if total, _ := s.devices.Free(); out.Unavailable == "" && total < w.Chips.Min {
		out.Unavailable = "the runner offers fewer chips than it needs"
	}
	return out
}
