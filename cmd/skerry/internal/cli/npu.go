package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func npuCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "npu", Short: "Manage accelerator devices and jobs",
		Long: "Manage accelerator devices (NPU or GPU chips) and jobs. A runner leases each device exclusively to one command\n" +
			"(skerry sh --npu N) or job. A job runs a workload that the runner's admin has defined.",
		Example: "  skerry npu devices\n  skerry npu submit npu.smoke_test\n  skerry sh --npu 2 'npu-smi info'"}
	return group(c, npuDevices(a), npuLeases(a), npuUsage(a), npuDrain(a, "drain", true), npuDrain(a, "undrain", false), npuWorkloads(a),
		npuSubmit(a), npuList(a), npuStatus(a), npuLogs(a), npuResult(a), npuCancel(a))
}

func listDevices(ctx context.Context, a *app, runner string) (*skerryv1.ListDevicesResponse, error) {
	c, err := a.connect()
	if err != nil {
		return nil, err
	}
	res, err := c.NPU.ListDevices(ctx, connect.NewRequest(&skerryv1.ListDevicesRequest{Runner: runner}))
	if err != nil {
		return nil, err
	}
	if !a.json {
		a.warnUnreachable(res.Msg.UnreachableRunners)
	}
	return res.Msg, nil
}

func npuDevices(a *app) *cobra.Command {
	var runner string
	c := &cobra.Command{
		Use: "devices", Short: "List a runner's devices and their state", Args: cobra.NoArgs, Example: "  skerry npu devices --runner npu1",
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := listDevices(cmd.Context(), a, runner)
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(res)
			}
			rows := [][]string{{"ID", "MODEL", "STATE", "HEALTH", "MEMORY", "BUSY", "TEMPERATURE", "WHY"}}
			for _, d := range res.Devices {
				state := d.State
				if d.Drained && state != "drained" {
					state += " (to be drained)"
				}
				rows = append(rows, []string{d.Id, d.Model, state, d.Health, display.Gibibytes(d.MemoryBytes), display.Measured(d.Utilization, "%.0f %%"), display.Measured(d.TemperatureCelsius, "%.0f C"), display.OrDash(d.Fault)})
			}
			if err := a.table(rows); err != nil {
				return err
			}
			for driver, fault := range res.Faults {
				_, _ = fmt.Fprintf(a.stderr, "skerry: the devices of %s can't be read: %s\n", driver, display.OneLine(fault))
			}
			if res.Queued > 0 {
				_, err = fmt.Fprintf(a.stderr, "queued requests: %d\n", res.Queued)
			}
			return err
		},
	}
	runnerFlag(c, &runner)
	return c
}

func runnerFlag(c *cobra.Command, runner *string) {
	c.Flags().StringVar(runner, "runner", "", "runner to use (default: the agent's current runner)")
}

func npuLeases(a *app) *cobra.Command {
	var runner string
	c := &cobra.Command{
		Use: "leases", Short: "List your device leases on one runner, or all its leases for an admin", Args: cobra.NoArgs, Example: "  skerry npu leases --runner npu1",
		RunE: func(cmd *cobra.Command, _ []string) error {
			res, err := listDevices(cmd.Context(), a, runner)
			if err != nil {
				return err
			}
			held := &skerryv1.ListDevicesResponse{Runner: res.Runner, Queued: res.Queued}
			rows := [][]string{{"DEVICE", "HOLDER", "AGENT", "WORKLOAD", "SINCE", "RUNNER"}}
			for _, d := range res.Devices {
				if l := d.Lease; l != nil {
					held.Devices = append(held.Devices, d)
					rows = append(rows, []string{d.Id, outcome.Holder(l), l.Agent, display.OrDash(l.WorkloadId), display.Stamp(l.Since), res.Runner})
				}
			}
			return a.print(held, func() error { return a.table(rows) })
		},
	}
	runnerFlag(c, &runner)
	return c
}

func npuUsage(a *app) *cobra.Command {
	req := &skerryv1.GetDeviceUsageRequest{}
	var last time.Duration
	c := &cobra.Command{
		Use: "usage", Short: "Show your chip-hours by workload, or all agents' for an admin", Args: cobra.NoArgs, Example: "  skerry npu usage --last 168h",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			if last <= 0 {
				return errors.New("last: must be greater than 0")
			}
			req.From = timestamppb.New(time.Now().Add(-last))
			return call(cmd, a, c.NPU.GetDeviceUsage, req, func(res *skerryv1.GetDeviceUsageResponse) error {
				defer a.warnUnreachable(res.UnreachableRunners)
				rows := [][]string{{"AGENT", "WORKLOAD", "LEASES", "CHIP-HOURS"}}
				for _, u := range res.Usage {
					rows = append(rows, []string{u.Agent, display.OrDash(u.WorkloadId), fmt.Sprint(u.Leases), fmt.Sprintf("%.2f", u.DeviceSeconds/3600)})
				}
				return a.table(rows)
			})
		}),
	}
	runnerFlag(c, &req.Runner)
	c.Flags().Lookup("runner").Usage = "count only this runner (default: all that are up)"
	c.Flags().DurationVar(&last, "last", 30*24*time.Hour, "period to report, ending now")
	return c
}

func npuDrain(a *app, name string, drained bool) *cobra.Command {
	req := &skerryv1.DrainDeviceRequest{Drained: drained}
	short := "Stop allocating a device. Current leases continue (admin only)"
	if !drained {
		short = "Resume allocating a drained or quarantined device (admin only)"
	}
	c := &cobra.Command{
		Use: name + " DEVICE --runner RUNNER", Short: short, Args: cobra.ExactArgs(1), Example: "  skerry npu " + name + " ascend3 --runner npu1",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.DeviceId = args[0]
			return call(cmd, a, c.NPU.DrainDevice, req, func(res *skerryv1.DrainDeviceResponse) error {
				return a.println(res.Device.State)
			})
		}),
	}
	c.Flags().StringVar(&req.Runner, "runner", "", "runner that has the device")
	_ = c.MarkFlagRequired("runner")
	return c
}

func npuWorkloads(a *app) *cobra.Command {
	req := &skerryv1.ListWorkloadsRequest{}
	c := &cobra.Command{
		Use: "workloads", Short: "List the workloads that jobs can run", Args: cobra.NoArgs, Example: "  skerry npu workloads\n  skerry npu workloads --json | jq -r '.workloads[0].configSchema'",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.NPU.ListWorkloads, req, func(res *skerryv1.ListWorkloadsResponse) error {
				rows := [][]string{{"ID", "CHIPS", "CONFIGURATION", "ENVIRONMENT", "WHAT"}}
				for _, w := range res.Workloads {
					what := w.Label
					if w.Unavailable != "" {
						what += " (unavailable: " + w.Unavailable + ")"
					}
					rows = append(rows, []string{w.Id, chipsText(w), needText(w.ConfigSchema != "", w.ConfigRequired), needText(w.EnvironmentRequired, w.EnvironmentRequired), what})
				}
				if err := a.table(rows); err != nil {
					return err
				}
				for _, p := range res.Problems {
					_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", display.OneLine(p))
				}
				return nil
			})
		}),
	}
	runnerFlag(c, &req.Runner)
	return c
}

func chipsText(w *skerryv1.Workload) string {
	if w.MaxNodes > 1 {
		return rangeText(w.MinDevices, w.MaxDevices) + " on each of " + rangeText(w.MinNodes, w.MaxNodes) + " nodes"
	}
	return rangeText(w.MinDevices, w.MaxDevices)
}

func rangeText(least, most uint32) string {
	if least == most {
		return fmt.Sprint(least)
	}
	return fmt.Sprintf("%d to %d", least, most)
}

func needText(takes, needs bool) string {
	switch {
	case needs:
		return "needed"
	case takes:
		return "possible"
	}
	return "-"
}

// jobExecution is the execution that a job is.
func jobExecution(job string) (string, error) {
	id, err := ids.Parse(ids.Job, job)
	if err != nil {
		return "", fmt.Errorf("%q is not a job ID; see: skerry npu list", strings.ToValidUTF8(job, ""))
	}
	return id.As(ids.Execution).String(), nil
}
