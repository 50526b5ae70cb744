package rpc

import (
	"context"
	"runtime"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/npu"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/internal/device/chipmemory"
)

// maxWaitingClaims limits the requests of the runner's own queue that it reports.
const maxWaitingClaims = 64

// scheduling describes the runner to the leader's scheduler.
type scheduling struct {
	// fixed has the keys that only a restart changes. It is nil for a runner that holds no commands of its own.
	fixed     *skerryv1.SchedulingReport
	devices   *devices.Devices
	workloads *devices.Workloads
	current   func() settings
	settings  func(maxAge time.Duration) *skerryv1.SettingsReport
	known     *chipmemory.Memory
}

func (s scheduling) report() *skerryv1.SchedulingReport {
	if s.fixed == nil {
		return nil
	}
	out, now := proto.CloneOf(s.fixed), s.current()
	out.Architecture, out.DefaultTimeout = runtime.GOARCH, durationpb.New(now.DefaultTimeout)
	out.DefaultNetwork, out.Networks, out.PublicNetworks = now.Networks.Default, now.Networks.All, now.Networks.Public
	out.Settings = s.settings(reportLife)
	if s.devices != nil {
		s.addDevices(out, now.MaxTimeout)
	}
	out.MissingChips = s.known.Missing(context.Background(), time.Now(), out.GetChips())
	return out
}

// addDevices adds the chips with their claims, and the workloads.
func (s scheduling) addDevices(out *skerryv1.SchedulingReport, maxTimeout time.Duration) {
	out.Scanning = s.devices.Scanning() // first, because the scan can end at any time
	for _, d := range s.devices.Devices() {
		addChip(out, d)
	}
	waiting := s.devices.Waiting()
	for _, r := range waiting[:min(len(waiting), maxWaitingClaims)] {
		out.Claims = append(out.Claims, &skerryv1.ChipClaim{Id: r.ID, Agent: r.Agent, Count: uint32(r.Count), Waiting: true})
	}
	if s.workloads != nil {
		for _, w := range s.workloads.Catalogue().Workloads() {
			if w.Unavailable == "" {
				out.Workloads = append(out.Workloads, &skerryv1.WorkloadSize{Id: w.ID, Devices: uint32(w.Chips.Default), Nodes: uint32(w.Nodes.Min),
					TimeoutS: uint32(min(w.TimeLimit, maxTimeout) / time.Second), OptionalInputs: optionalInputs(w)})
			}
		}
	}
}

// addChip counts a chip in its group, and adds its lease once.
func addChip(out *skerryv1.SchedulingReport, d npu.Status) {
	at := slices.IndexFunc(out.Chips, func(g *skerryv1.ChipGroup) bool { return g.Kind == d.Kind && g.Model == d.Model })
	if at < 0 {
		at = len(out.Chips)
		out.Chips = append(out.Chips, &skerryv1.ChipGroup{Kind: d.Kind, Model: d.Model})
	}
	group := out.Chips[at]
	group.Count++
	if d.State == npu.StateFree {
		group.Free++
	}
	if d.State == npu.StateFree || d.State == npu.StateHeld || d.State == npu.StateReclaiming {
		group.Usable++
	}
	if d.Holder == nil || slices.ContainsFunc(out.Claims, func(c *skerryv1.ChipClaim) bool { return c.Id == d.Holder.ID }) {
		return
	}
	claim := &skerryv1.ChipClaim{Id: d.Holder.ID, Agent: d.Holder.Agent, Count: uint32(d.Holder.Count)}
	if d.Holder.Limit > 0 {
		claim.Until = timestamppb.New(d.Since.Add(d.Holder.Limit))
	}
	out.Claims = append(out.Claims, claim)
}
