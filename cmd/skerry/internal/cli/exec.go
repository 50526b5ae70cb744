package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/everybody"
	"skerry.internal/internal/api/outcome"
	"skerry.internal/internal/api/platform"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func execCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "exec", Short: "Inspect, attach to and cancel executions", Example: "  skerry exec list --state running"}
	return group(c, execList(a), execStatus(a), execLogs(a), execAttach(a), execCanceller(a), execCancel(a))
}

func execList(a *app) *cobra.Command {
	req := &skerryv1.ListExecutionsRequest{AllowPartial: true}
	c := &cobra.Command{
		Use: "list", Short: "List the agent's executions, newest first", Example: "  skerry exec list --state failed --limit 10\n  skerry exec list --everybody --state failed", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			res, err := c.Executions.ListExecutions(cmd.Context(), connect.NewRequest(req))
			if err != nil {
				return err
			}
			if everybody.AsksForEnded(req) && res.Header().Get(everybody.HeaderEnded) == "" {
				return errors.New("--state: the coordinator is too old to list all agents' ended executions; upgrade it, or list each agent's with its own token")
			}
			return a.print(res.Msg, func() error {
				defer a.warnOmitted(req, res.Msg)
				return a.page(executionRows(res.Msg.Executions), res.Msg.NextPageToken)
			})
		}),
	}
	c.Flags().StringVar(&req.State, "state", "", "filter by state: queued, running, completed, failed, cancelled or unknown")
	c.Flags().StringVar(&req.Runner, "runner", "", "filter by runner")
	c.Flags().BoolVar(&req.Everybody, "everybody", false, "list the executions of all agents: the queued and running ones, or those in --state (admin only)")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of results (default 50, at most 200)")
	pageFlag(c, &req.PageToken)
	choices(c, "state", skerryv1.StateQueued, skerryv1.StateRunning, skerryv1.StateCompleted, skerryv1.StateFailed, skerryv1.StateCancelled, skerryv1.StateUnknown)
	return c
}

func executionRows(list []*skerryv1.Execution) [][]string {
	rows := [][]string{{"ID", "STATE", "VERDICT", "AGENT", "RUNNER", "ACCEPTED", "COMMAND"}}
	for _, e := range list {
		command := gangPrefix(e) + placeText(e.Command) + commandText(e.Command) + waitingSuffix(e)
		rows = append(rows, []string{e.Id, e.State, display.VerdictText(e), e.Agent, e.Runner, display.Stamp(e.GetTimes().GetAccepted()), command})
	}
	return rows
}

// warnOmitted reports what a list of executions leaves out.
func (a *app) warnOmitted(req *skerryv1.ListExecutionsRequest, res *skerryv1.ListExecutionsResponse) {
	if everybody.AsksForEnded(req) && len(res.UnreachableRunners) > 0 {
		_, _ = fmt.Fprintf(a.stderr, "skerry: partial list; these runners are unreachable or too old to report: %s\n", display.OneLine(strings.Join(res.UnreachableRunners, ", ")))
		return
	}
	a.warnUnreachable(res.UnreachableRunners)
	if req.Everybody && req.State == "" {
		_, _ = fmt.Fprintln(a.stderr, "skerry: only queued and running executions are listed; for others, add --state completed, failed, cancelled or unknown")
	}
}

// placeText names the instance and user of a command, if it has them.
func placeText(c *skerryv1.Command) string {
	if c.GetInstance() == "" {
		return ""
	}
	return "[" + strings.TrimPrefix(c.User+"@"+c.Instance, "@") + "] "
}

func execStatus(a *app) *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use: "status ID", Short: "Show one execution", Example: "  skerry exec status ex_01... --wait 1m", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			ms := waitMS(wait)
			deadline := time.Now().Add(wait)
			if wait > 0 {
				a.waitsForExecution(args[0])
			}
			res, err := c.Executions.GetExecution(cmd.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: args[0], WaitMs: &ms}))
			if err != nil {
				return err
			}
			e, err := awaitUntil(cmd.Context(), c, res.Msg.Execution, deadline)
			if err != nil {
				return err
			}
			return printExecution(a, e)
		}),
	}
	c.Flags().DurationVar(&wait, "wait", 0, "maximum time to wait for it to finish")
	return c
}

func printExecution(a *app, e *skerryv1.Execution) error {
	if a.json {
		return a.printJSON(e)
	}
	t := e.GetTimes()
	rows := [][]string{
		{"id", e.Id}, {"state", e.State}, {"verdict", display.VerdictText(e)}, {"detail", display.OrDash(e.GetVerdict().GetDetail())},
		{"command", commandText(e.Command)}, {"agent", e.Agent}, {"runner", e.Runner}, {"workspace", display.OrDash(e.Workspace)}, {"tier", e.Tier}, {"backend", e.Backend},
		{"accepted", display.Stamp(t.GetAccepted())}, {"started", display.Stamp(t.GetStarted())}, {"ended", display.Stamp(t.GetEnded())},
		{"snapshot", display.OrDash(e.GetSnapshot().GetDigest())}, {"parent", display.OrDash(e.GetSnapshot().GetParent())},
		{"changes", fmt.Sprintf("%d created, %d modified, %d deleted", e.GetChanges().GetCreatedCount(), e.GetChanges().GetModifiedCount(), e.GetChanges().GetDeletedCount())},
	}
	if c := e.GetCommand(); c.GetInstance() != "" {
		rows = append(rows, []string{"instance", c.Instance}, []string{"user", display.OrDash(c.User)})
	}
	if variables := outcome.Variables(e.GetCommand()); variables != "" {
		rows = append(rows, []string{"variables", variables})
	}
	if e.Emulated != "" {
		rows = append(rows, []string{"emulated", platform.Name(e.Emulated)})
	}
	if wait := imageWaitText(e.GetUsage().GetImageWaitMs()); wait != "" {
		rows = append(rows, []string{"image wait", wait})
	}
	if suspected := outcome.Suspicions(e.GetVerdict().GetSuspicions()); suspected != "" {
		rows = append(rows, []string{"suspected", suspected})
	}
	if lost := notStored(e.GetSnapshot()); lost != "" {
		rows = append(rows, []string{"not stored", lost})
	}
	if e.OutputRef != "" {
		rows = append(rows, []string{"output", e.OutputRef})
	}
	if len(e.Devices) > 0 {
		rows = append(rows, []string{"chips", devicesText(e)})
	}
	rows = append(rows, overlapRows(e)...)
	if e.Problem != "" {
		rows = append(rows, []string{"problem", e.Problem})
	}
	if err := a.table(rows); err != nil {
		return err
	}
	printChanges(a.stdout, e.Changes)
	return printRanks(a, e)
}

func execLogs(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "logs ID", Short: "Print an execution's output", Long: "Print an execution's output unfiltered. To send input, use skerry exec attach. To view output without escape sequences, use skerry top.",
		Example: "  skerry exec logs --follow ex_01...",
	}
	return printsLogs(a, c, func(_ context.Context, _ *client.Client, id string) (string, error) { return id, nil })
}

// printsLogs makes c print the log of the execution that find returns for its argument.
func printsLogs(a *app, c *cobra.Command, find func(context.Context, *client.Client, string) (string, error)) *cobra.Command {
	var follow bool
	var tail uint32
	req := &skerryv1.ReadExecutionLogsRequest{}
	c.Args = cobra.ExactArgs(1)
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
		id, err := find(cmd.Context(), c, args[0])
		if err != nil {
			return err
		}
		if cmd.Flags().Changed("tail") {
			req.TailBytes = &tail
		}
		out := &logPrinter{app: a, api: c, id: id, cursor: req.Cursor, stream: req.Stream}
		return out.logs(cmd.Context(), follow, req.TailBytes)
	})
	c.Flags().BoolVar(&follow, "follow", false, "stream output until the execution ends")
	c.Flags().Uint64Var(&req.Cursor, "cursor", 0, "start at this byte of the output")
	c.Flags().StringVar(&req.Stream, "stream", "", "print only this stream: stdout or stderr")
	c.Flags().Uint32Var(&tail, "tail", 0, "start this many bytes before the end")
	choices(c, "stream", "stdout", "stderr")
	return c
}

// resumeFor is how long a command retries while the daemons are unreachable.
const resumeFor = time.Minute

const resumePause = 300 * time.Millisecond

func execCancel(a *app) *cobra.Command {
	var wait time.Duration
	var reason string
	var kill bool
	c := &cobra.Command{
		Use: "cancel ID", Short: "Cancel an execution and stop all its processes", Example: "  skerry exec cancel ex_01... --reason 'wrong input'", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			ms := waitMS(wait)
			deadline := time.Now().Add(wait)
			a.ifInterrupted("execution %s may still be stopping; see: skerry exec status %[1]s", args[0])
			res, err := c.Executions.CancelExecution(cmd.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: args[0], Reason: reason, Kill: kill, WaitMs: &ms}))
			if err != nil {
				return err
			}
			e, err := awaitUntil(cmd.Context(), c, res.Msg.Execution, deadline)
			if err != nil {
				return err
			}
			if err := printExecution(a, e); err != nil || skerryv1.Terminal(e.State) {
				return err
			}
			return &exitError{code: exitStillRunning}
		}),
	}
	c.Flags().DurationVar(&wait, "wait", 30*time.Second, "maximum time to wait for it to stop")
	c.Flags().StringVar(&reason, "reason", "", "reason to record")
	c.Flags().BoolVar(&kill, "kill", false, "send SIGKILL immediately, without the grace time")
	return c
}
