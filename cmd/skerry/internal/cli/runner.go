package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func runnerCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "runner", Short: "List, cordon, drain and remove runners", Example: "  skerry runner list"}
	return group(c, runnerList(a), runnerEvents(a), runnerExplain(a), runnerStorage(a), runnerCordon(a), runnerUncordon(a), runnerDrain(a), runnerRemove(a))
}

func runnerList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List runners, their state and load", Example: "  skerry runner list --json", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Runners.ListRunners, &skerryv1.ListRunnersRequest{}, func(res *skerryv1.ListRunnersResponse) error {
				rows := [][]string{{"NAME", "STATE", "SCHEDULE", "TIER", "VERSION", "RUNNING", "QUEUED", "SLOTS", "NOTE"}}
				for _, r := range res.Runners {
					rows = append(rows, []string{r.Name, r.State, display.OrDash(r.Schedule), r.Tier, r.Version, fmt.Sprint(r.Running), fmt.Sprint(r.Queued), fmt.Sprint(r.Slots), display.OrDash(runnerNote(r))})
				}
				return a.table(rows)
			})
		}),
	}
}

func runnerEvents(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "events RUNNER", Short: "List a runner's recent events, newest first (admin only)",
		Long:    "List a runner's last 20 events, newest first. Those from before the leader's start or election may be missing.",
		Example: "  skerry runner events node17", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Runners.ListRunners, &skerryv1.ListRunnersRequest{Runner: args[0]}, func(res *skerryv1.ListRunnersResponse) error {
				rows := [][]string{{"TIME", "EVENT", "DETAILS"}}
				for _, r := range res.Runners {
					for _, e := range r.Events {
						rows = append(rows, []string{display.Stamp(e.Time), e.Kind, display.OrDash(e.Message)})
					}
				}
				return a.table(rows)
			})
		}),
	}
}

// runnerNote is what a person should know of a runner in a few words.
func runnerNote(r *skerryv1.Runner) string {
	var notes []string
	for _, d := range r.GetDevices() {
		notes = append(notes, fmt.Sprintf("%s: %d of %d free", d.GetKind(), d.GetFree(), d.GetCount()))
	}
	if i := r.GetInstances(); i.GetLive()+i.GetStopped() > 0 {
		notes = append(notes, fmt.Sprintf("instances: %d of %d, %d stopped (%s)", i.GetLive(), i.GetMax(), i.GetStopped(),
			strings.Join(strings.Fields(i.GetArchitecture()+" "+i.GetRootMode()+" "+i.GetLayer()), ", ")))
	}
	if emulates := r.GetInstances().GetEmulates(); len(emulates) > 0 {
		notes = append(notes, "emulates "+strings.Join(emulates, ", "))
	}
	if text := display.RunnerWarning(r); text != "" {
		notes = append(notes, text)
	}
	return strings.Join(notes, "; ")
}

func runnerExplain(a *app) *cobra.Command {
	req := &skerryv1.ExplainPlacementRequest{}
	c := &cobra.Command{
		Use: "explain", Short: "Explain where a new workspace would be placed", Args: cobra.NoArgs,
		Example: "  skerry runner explain\n  skerry runner explain --label arch=arm64 --label 'zone in (a, b)' --npu 2",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Runners.ExplainPlacement, req, func(res *skerryv1.ExplainPlacementResponse) error {
				rows := [][]string{{"RUNNER", "VERDICT", "WHY"}}
				if current := res.GetCurrent(); current != "" {
					rows = append(rows, []string{current, "in use", "the agent's current runner"})
				}
				for i, candidate := range res.Candidates {
					rows = append(rows, []string{candidate.Runner, fmt.Sprintf("choice %d", i+1), strings.Join(candidate.Reasons, "; ")})
				}
				for _, r := range res.Rejected {
					rows = append(rows, []string{r.Runner, r.Reason, r.Message})
				}
				return a.table(rows)
			})
		}),
	}
	c.Flags().StringVar(&req.Agent, "agent", "", "agent to place (default: the token's agent)")
	c.Flags().StringArrayVar(&req.Selector, "label", nil, "label selector: k=v, k!=v or \"k in (v, w)\" (repeatable)")
	c.Flags().StringVar(&req.Tier, "tier", "", "minimum sandbox tier")
	c.Flags().Uint32Var(&req.Npu, "npu", 0, "number of free devices required")
	c.Flags().Float64Var(&req.Cpus, "cpus", 0, "CPUs required")
	c.Flags().StringVar(&req.Memory, "memory", "", "memory required, such as 32G")
	c.Flags().StringSliceVar(&req.Volumes, "volume", nil, "volume required (repeatable)")
	c.Flags().StringVar(&req.Policy, "policy", "", "placement policy: spread or pack (default: the cluster's)")
	choices(c, "policy", "spread", "pack")
	return c
}

func runnerCordon(a *app) *cobra.Command {
	req := &skerryv1.CordonRunnerRequest{}
	c := &cobra.Command{
		Use: "cordon NAME", Short: "Stop placing new workspaces on a runner. Existing ones keep working", Args: cobra.ExactArgs(1),
		Example: "  skerry runner cordon node17 --reason 'disk is failing'",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Runner = args[0]
			return call(cmd, a, c.Runners.CordonRunner, req, func(res *skerryv1.CordonRunnerResponse) error {
				return printRunner(a, res, res.Runner)
			})
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to show in skerry runner list")
	return c
}

func runnerUncordon(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "uncordon NAME", Short: "Return a cordoned or drained runner to service", Args: cobra.ExactArgs(1),
		Example: "  skerry runner uncordon node17",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Runners.UncordonRunner, &skerryv1.UncordonRunnerRequest{Runner: args[0]}, func(res *skerryv1.UncordonRunnerResponse) error {
				return printRunner(a, res, res.Runner)
			})
		}),
	}
}

func runnerDrain(a *app) *cobra.Command {
	var deadline time.Duration
	var background bool
	req := &skerryv1.DrainRunnerRequest{}
	c := &cobra.Command{
		Use: "drain NAME", Short: "Stop new work on a runner and wait for its executions", Args: cobra.ExactArgs(1),
		Long: "Stop new workspaces and executions on a runner. Executions still running at the deadline are cancelled, unless you use\n" +
			"--leave-running. The drain continues if you interrupt this command; skerry runner list shows its progress.\n" +
			"With --migrate, agents keep working while their workspaces, environments, artifacts and named images move to other runners.\n" +
			"An instance moves when it has stopped, and the deadline stops it.",
		Example: "  skerry runner drain node17 --deadline 30m --reason 'kernel update'\n  skerry runner drain node17 --migrate --background",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if deadline < 0 {
				return fmt.Errorf("--deadline: %s is negative", deadline)
			}
			req.Runner, req.DeadlineS = args[0], proto.Uint32(uint32(min(deadline/time.Second, 1<<31)))
			res, err := c.Runners.DrainRunner(cmd.Context(), connect.NewRequest(req))
			if err != nil {
				return err
			}
			if background {
				return printRunner(a, res.Msg, res.Msg.Runner)
			}
			return awaitDrain(cmd.Context(), a, c, args[0])
		}),
	}
	c.Flags().DurationVar(&deadline, "deadline", time.Hour, "time that executions get to finish, at most 168h")
	c.Flags().BoolVar(&req.LeaveRunning, "leave-running", false, "do not cancel executions at the deadline")
	c.Flags().BoolVar(&req.Migrate, "migrate", false, "move workspaces, environments, artifacts, instances and named images to other runners")
	c.Flags().StringSliceVar(&req.MigrateTo, "to", nil, "with --migrate, a runner that may receive them (repeatable; default: any)")
	c.Flags().BoolVar(&background, "background", false, "do not wait for the drain to finish")
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to show in skerry runner list")
	return c
}

// awaitDrain looks at the runner until it is drained, or was let in again.
func awaitDrain(ctx context.Context, a *app, c *client.Client, name string) error {
	a.ifInterrupted("the drain of %s continues; follow it with: skerry runner list", name)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	report := migrationReport{a, map[string]bool{}}
	for seen := time.Now(); ; {
		res, err := c.Runners.ListRunners(ctx, connect.NewRequest(&skerryv1.ListRunnersRequest{}))
		if connect.CodeOf(err) == connect.CodeUnavailable && time.Since(seen) < time.Minute { // a leader change
			<-tick.C
			continue
		}
		if seen = time.Now(); err != nil {
			return err
		}
		i := slices.IndexFunc(res.Msg.Runners, func(r *skerryv1.Runner) bool { return r.Name == name })
		if i < 0 {
			return fmt.Errorf("runner %q was removed during the drain", name)
		}
		found := res.Msg.Runners[i]
		report.update(found)
		if found.GetSchedule() != skerryv1.RunnerDraining {
			return cmp.Or(printRunner(a, &skerryv1.DrainRunnerResponse{Runner: found}, found), unmoved(found))
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func runnerRemove(a *app) *cobra.Command {
	req := &skerryv1.RemoveRunnerRequest{}
	c := &cobra.Command{
		Use: "remove NAME", Short: "Remove a drained or down runner and revoke its credentials", Args: cobra.ExactArgs(1),
		Long: "Remove a runner and revoke its credentials. Without --force, this is refused if it is up and not drained, or has the only copy\n" +
			"of a workspace's latest state, an artifact, an instance or a named image. Its workspaces are marked lost until reassigned.\n" +
			"The name can be reused with a new token.",
		Example: "  skerry runner remove node17",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.Runner = args[0]
			return call(cmd, a, c.Runners.RemoveRunner, req, func(res *skerryv1.RemoveRunnerResponse) error {
				if _, err := fmt.Fprintf(a.stdout, "%s removed\n", args[0]); err != nil {
					return err
				}
				for _, loss := range res.Losses {
					if _, err := fmt.Fprintln(a.stdout, "lost:", display.OneLine(loss)); err != nil {
						return err
					}
				}
				for _, ws := range res.LostWorkspaces {
					if _, err := fmt.Fprintf(a.stdout, "workspace %s was on it; recover its replica, if any, with: skerry workspace reassign %s\n", ws, ws); err != nil {
						return err
					}
				}
				return nil
			})
		}),
	}
	c.Flags().BoolVar(&req.Force, "force", false, "remove it even if it is up or has the only copy of some data")
	return c
}

// printRunner tells what became of a runner.
func printRunner(a *app, answer proto.Message, r *skerryv1.Runner) error {
	if a.json {
		return a.printJSON(answer)
	}
	text := r.GetName() + " accepts new work"
	if r.GetSchedule() != "" {
		text = r.GetName() + " is " + r.GetSchedule()
	}
	if note := runnerNote(r); note != "" {
		text += ": " + note
	}
	return a.println(display.OneLine(text))
}
