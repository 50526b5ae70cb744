package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func instanceList(a *app) *cobra.Command {
	req := &skerryv1.ListInstancesRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List the agent's instances, newest first", Example: "  skerry instance list --label run=7 --state running", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			req.Usage = req.Usage || !a.json
			return call(cmd, a, c.Instances.ListInstances, req, func(res *skerryv1.ListInstancesResponse) error {
				defer a.warnUnreachable(res.UnreachableRunners)
				return a.page(instanceListRows(res.Instances), res.NextPageToken)
			})
		}),
	}
	pairsFlag(c, &req.Labels, "label", "filter by label")
	c.Flags().Var(nonEmpty{&req.Group}, "group", "filter by group")
	c.Flags().StringVar(&req.State, "state", "", "filter by state: starting, running, paused, stopped or failed")
	c.Flags().StringVar(&req.Runner, "runner", "", "filter by runner")
	c.Flags().BoolVar(&req.Everybody, "everybody", false, "list the instances of all agents (admin only)")
	c.Flags().StringVar(&req.Agent, "agent", "", "with --everybody, filter by agent")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of results (default 100, at most 1000)")
	c.Flags().BoolVar(&req.Usage, "usage", false, "with --json, include the use of memory and CPUs")
	pageFlag(c, &req.PageToken)
	choices(c, "state", skerryv1.InstanceStarting, skerryv1.InstanceRunning, skerryv1.InstancePaused, skerryv1.InstanceStopped, skerryv1.InstanceFailed)
	return c
}

// groupText is the group, followed by the aliases.
func groupText(s *skerryv1.InstanceSpec) string {
	return display.OrDash(clip(strings.TrimSuffix(s.GetGroup()+":"+strings.Join(s.GetAliases(), ","), ":")))
}

// imageText shortens an image's ID, but not its name.
func imageText(image string) string {
	if strings.HasPrefix(image, "sha256:") {
		return short(image)
	}
	return display.OrDash(image)
}

// instanceListRows starts with the id, which scripts take from the first column.
func instanceListRows(all []*skerryv1.Instance) [][]string {
	rows := [][]string{{"ID", "NAME", "IMAGE", "STATE", "FAULT", "MEMORY", "CPU", "AGENT", "RUNNER", "EXPIRES", "LABELS", "DISK", "GROUP"}}
	for _, in := range all {
		expires, memory, cpu := display.Stamp(in.Expires), "-", "-"
		if instanceio.AwaitsDeletion(in) {
			expires += " (deletion)"
		}
		if u := in.Usage; u != nil {
			memory, cpu = display.Size(u.MemoryBytes), fmt.Sprintf("%.0f%%", 100*u.Cpus)
		}
		rows = append(rows, []string{in.Id, display.OrDash(clip(instancerecord.Name(in))), imageText(instancerecord.Image(in)), stateText(in), display.OrDash(in.Fault.GetCause()),
			memory, cpu, in.Agent, in.Runner, expires, labelsText(in.GetSpec().GetLabels()), display.Size(in.DiskBytes), groupText(in.GetSpec())})
	}
	return withoutEmpty(rows, "NAME", "FAULT", "GROUP")
}

func labelsText(all map[string]string) string {
	return display.OrDash(clip(pairsText(instancerecord.UserLabels(all))))
}

// withoutEmpty removes those of some columns in which no row has a value.
func withoutEmpty(rows [][]string, headings ...string) [][]string {
	for _, heading := range headings {
		column := slices.Index(rows[0], heading)
		if slices.ContainsFunc(rows[1:], func(row []string) bool { return row[column] != "-" }) {
			continue
		}
		for i, row := range rows {
			rows[i] = slices.Delete(row, column, column+1)
		}
	}
	return rows
}
