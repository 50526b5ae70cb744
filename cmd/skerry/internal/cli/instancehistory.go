package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/api/outcome"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func instanceHistory(a *app) *cobra.Command {
	req := &skerryv1.ListInstanceHistoryRequest{Labels: map[string]string{}}
	var run, since string
	var failOnFault bool
	c := &cobra.Command{Use: "history [ID]", Short: "List past and present instances, and those that a fault of the cluster has hit", Args: cobra.MaximumNArgs(1),
		Example: "  skerry instance history --faults --since 24h\n  skerry instance history --faults --run RUN --json"}
	flags := c.Flags()
	flags.BoolVar(&req.OnlyFaults, "faults", false, "only instances that a fault of the cluster has hit")
	flags.BoolVar(&req.OnlySuspected, "suspected", false, "only instances that kept their results, but waited long or have another suspicion; with --faults, both kinds")
	flags.BoolVar(&req.OnlyEmulated, "emulated", false, "only instances that ran under emulation")
	flags.Var(nonEmpty{&run}, "run", "only the instances of one run of skerry docker or skerry e2b, whose summary has this id")
	pairsFlag(c, &req.Labels, "label", "filter by label")
	flags.StringVar(&since, "since", "", "earliest creation: an age such as 24h, a local date or time, or RFC 3339")
	flags.StringVar(&req.Runner, "runner", "", "filter by runner or pool")
	flags.BoolVar(&req.Everybody, "everybody", false, "list the instances of all agents (admin only)")
	flags.Uint32Var(&req.Limit, "limit", 0, "maximum number of results, at most 1000 (default: all with --faults, --suspected or --run, otherwise 100)")
	flags.BoolVar(&failOnFault, "fail-on-fault", false, "exit with 75 if a fault of the cluster may have hit any of them, or a suspected one may have missed a deadline")
	pageFlag(c, &req.PageToken)
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, args []string) (err error) {
		if req.Since, err = pastTime("since", since); err != nil {
			return err
		}
		if req.InstanceId = optional(args, 0); run != "" {
			req.Labels[ending.LabelRun] = run
		}
		list := c.History.ListInstanceHistory
		listsAll := req.OnlyFaults || req.OnlySuspected || run != ""
		if req.Limit == 0 && listsAll {
			list = wholeHistory(c)
		}
		var found *skerryv1.ListInstanceHistoryResponse
		checked := func(ctx context.Context, q *connect.Request[skerryv1.ListInstanceHistoryRequest]) (*connect.Response[skerryv1.ListInstanceHistoryResponse], error) {
			res, err := list(ctx, q)
			if err != nil {
				return nil, err
			}
			found = res.Msg
			if req.OnlySuspected && !req.OnlyFaults { // an older coordinator ignores the filter
				found.Records = filtered(found.Records, isSuspected)
			}
			if name := cmp.Or(req.InstanceId, run); name != "" && req.PageToken == "" && found.Total == 0 {
				return nil, fmt.Errorf("no record of %.64q matches; check the id and the filters, or as an admin add --everybody", name)
			}
			return res, nil
		}
		err = call(cmd, a, checked, req, func(res *skerryv1.ListInstanceHistoryResponse) error {
			defer a.warnIncompleteHistory(res)
			if len(args) > 0 && len(res.Records) == 1 {
				return a.table(recordRows(res.Records[0]))
			}
			if req.PageToken == "" {
				_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", faultCount(res, "instance", "instances"))
			}
			if res.Suspected > 0 {
				_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", suspectedCount(res))
			}
			if text := emulationCount(res); text != "" {
				_, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", text)
			}
			return a.page(historyRows(res.Records, req.Everybody), res.NextPageToken)
		})
		mayBeSpoiled := found.GetFaults() > 0 || found.GetSuspectedDeadlines() > 0 || len(found.GetUnreachableRunners()) > 0
		if err == nil && failOnFault && mayBeSpoiled {
			return &exitError{code: exitClusterFault}
		}
		return err
	})
	return c
}

type historyCall = func(context.Context, *connect.Request[skerryv1.ListInstanceHistoryRequest]) (*connect.Response[skerryv1.ListInstanceHistoryResponse], error)

// wholeHistory returns all pages as one.
func wholeHistory(c *client.Client) historyCall {
	return func(ctx context.Context, first *connect.Request[skerryv1.ListInstanceHistoryRequest]) (*connect.Response[skerryv1.ListInstanceHistoryResponse], error) {
		req := proto.CloneOf(first.Msg)
		req.Limit = 1000
		all, err := c.History.ListInstanceHistory(ctx, connect.NewRequest(req))
		if err != nil {
			return nil, err
		}
		for all.Msg.NextPageToken != "" {
			req.PageToken = all.Msg.NextPageToken
			page, err := c.History.ListInstanceHistory(ctx, connect.NewRequest(req))
			if err != nil {
				return nil, err
			}
			all.Msg.Records, all.Msg.NextPageToken = append(all.Msg.Records, page.Msg.Records...), page.Msg.NextPageToken
		}
		return all, nil
	}
}

func faultCount(res *skerryv1.ListInstanceHistoryResponse, one, many string) string {
	noun, hit := many, fmt.Sprint(res.Faults, " were")
	if res.Total == 1 {
		noun = one
	}
	switch res.Faults {
	case 0:
		hit = "none was"
	case 1:
		hit = "1 was"
	}
	return fmt.Sprintf("%d %s; %s hit by the cluster", res.Total, noun, hit)
}

func suspectedCount(res *skerryv1.ListInstanceHistoryResponse) string {
	return fmt.Sprintf("%d waited long or had another suspicion, which replaced no result; %d of those may have missed a deadline or been cut off", res.Suspected, res.SuspectedDeadlines)
}

func (a *app) warnIncompleteHistory(res *skerryv1.ListInstanceHistoryResponse) {
	if len(res.UnreachableRunners) > 0 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: this may be incomplete, because these runners are unreachable or too old to report: %s\n", strings.Join(res.UnreachableRunners, ", "))
	}
}

func historyRows(records []*skerryv1.InstanceRecord, withAgent bool) [][]string {
	rows := [][]string{{"ID", "NAME", "IMAGE", "AGENT", "RUNNER", "RUN", "CREATED", "END", "LABELS", "EMULATED", "SUSPECTED", "FAULT"}}
	for _, r := range records {
		agent, end := "-", display.OrDash(r.EndCause)
		if withAgent {
			agent = r.Agent
		}
		if r.ExitCode != nil && r.EndCause == ending.Exited {
			end = fmt.Sprintf("%s(%d)", end, *r.ExitCode)
		}
		rows = append(rows, []string{r.Id, display.OrDash(clip(r.Name)), imageText(r.Image), agent, display.OrDash(r.Runner), display.OrDash(clip(r.Labels[ending.LabelRun])), display.Stamp(r.Created), end,
			labelsText(r.Labels), display.OrDash(instancerecord.EmulationText(r)), display.OrDash(clip(outcome.Suspicions(r.Suspicions))),
			display.OrDash(clip(instancerecord.FaultText(r.Fault)))})
	}
	return withoutEmpty(rows, "NAME", "AGENT", "RUN", "LABELS", "EMULATED", "SUSPECTED")
}

func recordRows(r *skerryv1.InstanceRecord) [][]string {
	return slices.DeleteFunc([][]string{
		{"id", r.Id}, {"name", r.Name}, {"image", r.Image}, {"agent", r.Agent}, {"runner", r.Runner}, {"pool", r.Pool}, {"run", r.Labels[ending.LabelRun]},
		{"labels", pairsText(instancerecord.UserLabels(r.Labels))}, {"created", display.Stamp(r.Created)}, {"start took", instancerecord.StartText(r.StartTimes)},
		{"stopped", display.Stamp(r.Stopped)}, {"ended by", endText(r.EndOwner, r.EndCause)}, {"detail", r.Detail},
		{"exit code", instanceio.ExitText(&skerryv1.Instance{ExitCode: r.ExitCode})}, {"fault", instancerecord.FaultText(r.Fault)},
		{"suspected", outcome.Suspicions(r.Suspicions)}, {"emulated", instancerecord.EmulationText(r)},
	}, func(row []string) bool { return row[1] == "" || row[1] == "-" })
}

func endText(owner, cause string) string {
	if owner == "" {
		return ""
	}
	return owner + " (" + cause + ")"
}
