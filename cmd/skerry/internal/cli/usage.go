package cli

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/usagecsv"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func usages(c *client.Client) skerryv1connect.UsageServiceClient {
	return skerryv1connect.NewUsageServiceClient(c.Connection())
}

func usageCommand(a *app) *cobra.Command {
	req, asCSV := &skerryv1.GetUsageRequest{}, false
	c := &cobra.Command{
		Use: "usage", Short: "Show CPU, memory and device hours and storage", Args: cobra.NoArgs,
		Long:    "Show CPU, memory and device hours and storage for a period of days in UTC. An agent sees itself and its descendants.",
		Example: "  skerry usage --by project\n  skerry usage --from 2026-03-01 --through 2026-03-31 --daily --csv > march.csv",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, usages(c).GetUsage, req, func(res *skerryv1.GetUsageResponse) error {
				if len(res.UnreachableRunners) > 0 {
					a.fail(fmt.Errorf("the latest usage on these runners is missing until they are up again: %s", clip(strings.Join(res.UnreachableRunners, ", "))))
				}
				if asCSV {
					return usagecsv.Write(a.stdout, res)
				}
				return a.table(usageRows(res))
			})
		}),
	}
	flags := c.Flags()
	flags.StringVar(&req.FirstDay, "from", "", "first day, as YYYY-MM-DD (default: the first of the month)")
	flags.StringVar(&req.LastDay, "through", "", "last day, inclusive (default: today)")
	flags.StringVar(&req.By, "by", "agent", "one row per agent or project")
	flags.StringVar(&req.Project, "project", "", "only this project")
	flags.StringVar(&req.Agent, "agent", "", "only this agent and its descendants")
	flags.BoolVar(&req.Daily, "daily", false, "separate rows for each day")
	flags.BoolVar(&asCSV, "csv", false, "print CSV")
	choices(c, "by", "agent", "project")
	return c
}

func hours(h float64) string { return strconv.FormatFloat(h, 'f', 3, 64) }

func usageRows(res *skerryv1.GetUsageResponse) [][]string {
	rows := [][]string{{"PERIOD", "PROJECT", "AGENT", "CPU HOURS", "MEMORY GiB HOURS", "DEVICE HOURS", "STORAGE", "EXECUTIONS"}}
	for _, r := range append(res.Rows, &skerryv1.UsageRow{Project: "TOTAL", Used: res.Total}) {
		period, u := cmp.Or(r.Day, res.FirstDay+".."+res.LastDay), r.GetUsed()
		rows = append(rows, []string{period, r.Project, display.OrDash(r.Agent), hours(u.GetCpuHours()), hours(u.GetMemoryGibHours()), hours(u.GetDeviceHours()),
			display.Size(u.GetStorageBytes()), fmt.Sprint(u.GetExecutions())})
	}
	return rows
}
