package rpc

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/npu"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/devices"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instance/instancestate"
	"skerry.internal/runnerd/workspace"
)

// npuCalls serve NPUService.
type npuCalls struct {
	name       string
	devices    *devices.Devices
	workloads  *devices.Workloads
	current    func() settings
	submitter  *submitter
	engine     *execution.Engine
	workspaces *workspace.Manager
}

// useDevices gives a launch the devices that a call asks for, when its host can
// ever have as many.
func (s *submitter) useDevices(ctx context.Context, h http.Header, o *skerryv1.RunOptions, l *execution.Launch) error {
	if o.GetNpu() == 0 {
		if o.GetNpuKind() != "" {
			return problem.Invalid("options.npuKind", "set options.npu too", "is set, but no chips are asked for")
		}
		return nil
	}
	want := execution.Devices{Count: int(o.GetNpu()), Kind: o.GetNpuKind(), Family: h.Get(skerryv1.HeaderFamily)}
	if o.GetInstance() != "" {
		want.Kind = localKind(ctx, s.devices, want.Kind)
	}
	if err := s.checkDevices(ctx, "options.npu", h, want); err != nil {
		return err
	}
	l.Devices = &want
	return nil
}

// firstScan bounds how long a call waits for the host's tools after a start.
const firstScan = 20 * time.Second

func (s *submitter) checkDevices(ctx context.Context, field string, h http.Header, want execution.Devices) error {
	if s.devices == nil {
		return noDevices(field, "this runner has no accelerators")
	}
	ctx, done := context.WithTimeout(ctx, firstScan)
	defer done()
	record := &skerryv1.Execution{Id: "?", Agent: h.Get(skerryv1.HeaderAgent), Times: &skerryv1.Times{Accepted: timestamppb.Now()}}
	err := s.devices.Check(ctx, devices.Request(record, want, time.Second))
	var full *npu.LimitError
	switch {
	case errors.As(err, &full):
		return problem.Limit(field, fmt.Sprintf("%d waiting requests (%s)", full.Bound, full.Limit), "wait for some to end").Retry()
	case errors.Is(err, npu.ErrImpossible):
		message := strings.TrimPrefix(err.Error(), "npu: ")
		if want.Kind != "" {
			message += fmt.Sprintf(" (kind %.64q)", want.Kind)
		}
		for driver, fault := range s.devices.Faults() {
			message += fmt.Sprintf("; the devices of %s can't be read: %s", driver, fault.Reason)
		}
		return noDevices(field, message)
	case errors.Is(err, npu.ErrInvalid):
		return problem.Invalid(field, "see skerry npu devices", "%v", err)
	}
	return err
}

func noDevices(field, message string) error {
	return unsupported(field, message, "ask for fewer, or use another runner (skerry runner list, skerry npu devices)")
}

// ListDevices implements NPUService.
func (s npuCalls) ListDevices(_ context.Context, req *connect.Request[skerryv1.ListDevicesRequest]) (*connect.Response[skerryv1.ListDevicesResponse], error) {
	c := callerOf(req.Header())
	out := &skerryv1.ListDevicesResponse{Runner: s.name}
	if s.devices == nil {
		return connect.NewResponse(out), nil
	}
	out.Queued = uint32(s.devices.Queued())
	for _, d := range s.devices.Devices() {
		device := apiDevice(d, c.Agent, c.Admin)
		if of := s.engine.Gangs.RankOf(device.GetLease().GetExecutionId()); of != nil {
			device.Lease.ExecutionId, device.Lease.Rank = of.GetGang(), new(of.GetRank())
		}
		out.Devices = append(out.Devices, device)
	}
	if c.Admin {
		out.Faults = map[string]string{}
		for driver, fault := range s.devices.Faults() {
			out.Faults[driver] = fault.Error()
		}
	}
	return connect.NewResponse(out), nil
}

// DrainDevice implements NPUService.
func (s npuCalls) DrainDevice(_ context.Context, req *connect.Request[skerryv1.DrainDeviceRequest]) (*connect.Response[skerryv1.DrainDeviceResponse], error) {
	c := callerOf(req.Header())
	if !c.Admin {
		return nil, problem.New(connect.CodePermissionDenied, problem.PermissionDenied, "ask an admin", "only admins drain devices")
	}
	id := npu.DeviceID(req.Msg.DeviceId)
	var err error
	known := false
	if s.devices != nil {
		known, err = s.devices.Drain(id, req.Msg.Drained)
	}
	if err != nil {
		return nil, err
	}
	if known {
		for _, d := range s.devices.Devices() {
			if d.ID == id {
				return connect.NewResponse(&skerryv1.DrainDeviceResponse{Device: apiDevice(d, c.Agent, true)}), nil
			}
		}
	}
	return nil, problem.Missing("deviceId", "no device %.64q; see skerry npu devices", req.Msg.DeviceId)
}

// usageBefore is how far back use is summed up unless a call says it.
const usageBefore = 30 * 24 * time.Hour

// GetDeviceUsage implements NPUService.
func (s npuCalls) GetDeviceUsage(ctx context.Context, req *connect.Request[skerryv1.GetDeviceUsageRequest]) (*connect.Response[skerryv1.GetDeviceUsageResponse], error) {
	c := callerOf(req.Header())
	to := time.Now()
	if req.Msg.To != nil {
		to = req.Msg.To.AsTime()
	}
	from := to.Add(-usageBefore)
	if req.Msg.From != nil {
		from = req.Msg.From.AsTime()
	}
	if !from.Before(to) {
		return nil, problem.Invalid("from", "give a time before to", "is not before to")
	}
	out := &skerryv1.GetDeviceUsageResponse{}
	if s.devices == nil {
		return connect.NewResponse(out), nil
	}
	agent := c.Agent
	if c.Admin {
		agent = ""
	}
	all, err := s.devices.Usage(ctx, agent, from, to)
	for _, u := range all {
		out.Usage = append(out.Usage, &skerryv1.DeviceUsage{Agent: u.Agent, WorkloadId: u.Workload, Leases: uint64(u.Leases), DeviceSeconds: u.Seconds})
	}
	return connect.NewResponse(out), err
}

// apiDevice leaves out whose a device is, unless it is the caller's.
func apiDevice(d npu.Status, agent string, admin bool) *skerryv1.Device {
	number := func(n int) *uint32 {
		if n < 0 {
			return nil
		}
		v := uint32(n)
		return &v
	}
	out := &skerryv1.Device{Id: string(d.ID), Kind: d.Kind, Model: d.Model, State: string(d.State), MemoryBytes: uint64(d.Memory), Health: string(cmp.Or(d.Health, npu.HealthUnknown)),
		Drained: d.Drained, Card: number(int(d.Card)), Chip: number(int(d.Chip)), Logic: number(int(d.Logic)), Physical: number(int(d.Physical)), Bus: d.Bus,
		Utilization: d.Readings.Utilization, PowerWatts: d.Readings.Power, TemperatureCelsius: d.Readings.Temperature}
	if used := d.Readings.MemoryUsed; used != nil && *used >= 0 {
		v := uint64(*used)
		out.MemoryUsedBytes = &v
	}
	if d.Fault != nil {
		out.Fault = string(d.Fault.Reason)
		if admin {
			out.Fault = d.Fault.Error()
		}
		if d.Resets > 0 {
			out.Fault += fmt.Sprintf("; %d of %d resets tried", d.Resets, npu.MaxResets)
		}
	}
	if h := d.Holder; h != nil && (admin || h.Agent == agent) {
		out.Lease = &skerryv1.DeviceLease{ExecutionId: instancestate.HolderOf(h.ID), Agent: h.Agent, WorkloadId: h.Workload, Since: timestamppb.New(d.Since)}
	}
	return out
}
