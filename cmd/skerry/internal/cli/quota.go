package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func quotaCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "quota", Short: "Limit the hours, storage and instances of projects and agents", Example: "  skerry quota list"}
	return group(c, quotaSet(a), quotaUnset(a), &cobra.Command{
		Use: "list", Short: "List quotas and their use", Example: "  skerry quota list", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, usages(c).ListQuotas, &skerryv1.ListQuotasRequest{}, func(res *skerryv1.ListQuotasResponse) error {
				return a.table(quotaRows(res.Quotas...))
			})
		}),
	})
}

// quotaChange returns a command that sends the request for its --project or --agent.
func quotaChange(a *app, c *cobra.Command, complete func(*skerryv1.SetQuotaRequest, []string)) *cobra.Command {
	req := &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{}}
	c.Flags().StringVar(&req.Quota.Project, "project", "", "project that the quota limits")
	c.Flags().StringVar(&req.Quota.Agent, "agent", "", "agent that the quota limits, together with its descendants")
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
		complete(req, args)
		return call(cmd, a, usages(c).SetQuota, req, func(res *skerryv1.SetQuotaResponse) error { return a.table(quotaRows(res.Status)) })
	})
	return c
}

func quotaSet(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "set", Short: "Set limits and keep the others", Args: cobra.NoArgs,
		Example: "  skerry quota set --project genomics --cpu-hours 5000 --device-hours 200 --storage 2TiB\n  skerry quota set --agent alice --cpu-hours 50 --period day",
	}
	flags := c.Flags()
	period := flags.String("period", "", "when the hours start again: day, week or month, in UTC (default month)")
	cpu, memory := flags.Float64("cpu-hours", 0, "CPU hours per period"), flags.Float64("memory-gib-hours", 0, "GiB hours of memory per period")
	devices, storage := flags.Float64("device-hours", 0, "device hours per period"), flags.Uint64("storage", 0, "bytes of workspaces, artifacts, images, named volumes and instances, such as 500GiB")
	instances := flags.Uint32("instances", 0, "instances that are starting, running or paused")
	choices(c, "period", "day", "week", "month")
	return quotaChange(a, c, func(req *skerryv1.SetQuotaRequest, _ []string) {
		q := req.Quota
		q.Period, q.StorageBytes, q.Instances = *period, ifChanged(c, "storage", storage), ifChanged(c, "instances", instances)
		q.CpuHours, q.MemoryGibHours, q.DeviceHours = ifChanged(c, "cpu-hours", cpu), ifChanged(c, "memory-gib-hours", memory), ifChanged(c, "device-hours", devices)
	})
}

func ifChanged[T any](c *cobra.Command, flag string, value *T) *T {
	if c.Flags().Changed(flag) {
		return value
	}
	return nil
}

func quotaUnset(a *app) *cobra.Command {
	return quotaChange(a, &cobra.Command{
		Use: "unset LIMIT...", Short: "Remove limits", Args: cobra.MatchAll(cobra.MinimumNArgs(1), cobra.OnlyValidArgs),
		Long:      "Remove limits: cpu-hours, memory-gib-hours, device-hours, storage, instances or all.",
		ValidArgs: []string{"cpu-hours", "memory-gib-hours", "device-hours", "storage", "instances", "all"},
		Example:   "  skerry quota unset storage --project genomics\n  skerry quota unset all --agent alice",
	}, func(req *skerryv1.SetQuotaRequest, args []string) {
		for _, name := range args {
			req.Unset = append(req.Unset, strings.NewReplacer("-", "_", "storage", "storage_bytes").Replace(name))
		}
	})
}

func quotaRows(all ...*skerryv1.QuotaStatus) [][]string {
	of := func(used float64, most *float64) string { return hours(used) + " / " + display.Measured(most, "%g") }
	rows := [][]string{{"PROJECT", "AGENT", "PERIOD", "CPU HOURS", "MEMORY GiB HOURS", "DEVICE HOURS", "STORAGE", "RESETS", "EXCEEDED"}}
	for _, s := range all {
		q, u, storage := s.GetQuota(), s.GetUsed(), "-"
		if q.StorageBytes != nil {
			storage = display.Size(q.GetStorageBytes())
		}
		rows = append(rows, []string{display.OrDash(q.Project), display.OrDash(q.Agent), q.Period, of(u.GetCpuHours(), q.CpuHours),
			of(u.GetMemoryGibHours(), q.MemoryGibHours), of(u.GetDeviceHours(), q.DeviceHours), fmt.Sprint(display.Size(u.GetStorageBytes()), " / ", storage),
			display.Stamp(s.Resets), display.OrDash(strings.Join(s.Exceeded, ","))})
	}
	return withInstances(rows, all)
}

// withInstances adds a column before RESETS if any quota limits instances.
func withInstances(rows [][]string, all []*skerryv1.QuotaStatus) [][]string {
	if !slices.ContainsFunc(all, func(s *skerryv1.QuotaStatus) bool { return s.GetQuota().Instances != nil }) {
		return rows
	}
	at := slices.Index(rows[0], "RESETS")
	rows[0] = slices.Insert(rows[0], at, "INSTANCES")
	for i, s := range all {
		most := "-"
		if s.GetQuota().Instances != nil {
			most = fmt.Sprint(s.GetQuota().GetInstances())
		}
		rows[i+1] = slices.Insert(rows[i+1], at, fmt.Sprint(s.GetUsed().GetInstances(), " / ", most))
	}
	return rows
}
