package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/internal/api/rootmode"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// shownEnded is how many ended pilots of a pool the table shows. --json has all.
const shownEnded = 5

func poolStatus(a *app, parent string) *cobra.Command {
	return &cobra.Command{
		Use: "status", Short: "Show pools, their pilots and their problems", Example: "  skerry " + parent + " status", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, pools(c).ListPools, &skerryv1.ListPoolsRequest{}, func(res *skerryv1.ListPoolsResponse) error {
				if len(res.Pools) == 0 {
					return a.println("no pools; add some to the Helm chart's pools, or create them with: skerry slurm run --config pools.yaml")
				}
				if err := a.table(poolRows(res.Pools)); err != nil {
					return err
				}
				rows := pilotRows(res.Pools)
				if len(rows) == 1 {
					return nil
				}
				_ = a.println()
				if err := a.table(rows); err != nil {
					return err
				}
				for _, pool := range res.Pools {
					if notice := rootmode.OfPool(pool); notice != "" {
						_ = a.println()
						_ = a.println(notice)
					}
				}
				return nil
			})
		}),
	}
}

func poolRows(pools []*skerryv1.Pool) [][]string {
	rows := [][]string{{"POOL", "PILOTS", "MIN", "MAX", "WAITING", "PROVISIONER", "PROBLEM"}}
	for _, p := range pools {
		seen := "not seen"
		if p.ProvisionerSeen != nil {
			seen = "seen " + elapsedSince(p.ProvisionerSeen) + " ago"
		}
		rows = append(rows, []string{p.Spec.GetName(), fmt.Sprint(len(p.Pilots)), fmt.Sprint(p.Spec.GetMinPilots()), fmt.Sprint(p.Spec.GetMaxPilots()),
			fmt.Sprint(p.Waiting), seen, display.OrDash(poolProblem(p.Problem))})
	}
	return rows
}

func pilotRows(pools []*skerryv1.Pool) [][]string {
	rows := [][]string{{"PILOT", "STATE", "JOB", "NODE", "AGE", "LEFT", "WORKSPACES", "GROUP", "REASON"}}
	grouped := false
	for _, pool := range pools {
		for _, p := range slices.Concat(pool.Pilots, pool.Ended[:min(len(pool.Ended), shownEnded)]) {
			state, left, reason := p.State, "-", p.Job.GetReason()
			if p.Ended != nil {
				state += " " + elapsedSince(p.Ended) + " ago"
			} else if p.Expires != nil {
				left = display.Elapsed(time.Until(p.Expires.AsTime()))
			}
			if p.End != nil {
				reason = poolProblem(p.End)
			} else if p.IdleSince != nil {
				state += ", idle " + elapsedSince(p.IdleSince)
			}
			rows = append(rows, []string{p.Name, state, display.OrDash(strings.TrimSpace(p.Job.GetId() + " " + p.Job.GetState())),
				display.OrDash(p.Job.GetNode()), elapsedSince(p.Created), left, fmt.Sprint(p.Workspaces), display.OrDash(p.Group), display.OrDash(reason)})
			grouped = grouped || p.Group != ""
		}
	}
	if column := slices.Index(rows[0], "GROUP"); !grouped {
		for i := range rows {
			rows[i] = slices.Delete(rows[i], column, column+1)
		}
	}
	return rows
}

func poolProblem(p *skerryv1.PoolProblem) string {
	return strings.TrimSuffix(p.GetReason()+": "+p.GetMessage(), ": ")
}

func elapsedSince(t *timestamppb.Timestamp) string {
	return display.Elapsed(outcome.Span(t, nil))
}
