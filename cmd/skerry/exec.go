package main

import (
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func signalByName(name string) int { return int(unix.SignalNum(name)) }

func asConnect(err error, target **connect.Error) bool { return errors.As(err, target) }

func (a *app) execCommand() *cobra.Command {
	c := &cobra.Command{Use: "exec", Short: "Look at executions and end them", Example: "  skerry exec list --state running"}
	c.AddCommand(a.execList(), a.execStatus(), a.execLogs(), a.execAttach(), a.execCancel())
	return group(c)
}

func (a *app) execList() *cobra.Command {
	req := &skerryv1.ListExecutionsRequest{AllowPartial: true}
	c := &cobra.Command{
		Use: "list", Short: "List the agent's executions, newest first", Example: "  skerry exec list --state failed --limit 10", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.clients()
			if err != nil {
				return err
			}
			res, err := c.executions.ListExecutions(cmd.Context(), connect.NewRequest(req))
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(res.Msg)
			}
			defer a.warnUnreachable(res.Msg.UnreachableRunners)
			rows := [][]string{{"ID", "STATE", "VERDICT", "AGENT", "RUNNER", "ACCEPTED", "COMMAND"}}
			for _, e := range res.Msg.Executions {
				rows = append(rows, []string{e.Id, e.State, verdictText(e), e.Agent, e.Runner, stamp(e.GetTimes().GetAccepted()), commandText(e.Command)})
			}
			if err := a.table(rows); err != nil || res.Msg.NextPageToken == "" {
				return err
			}
			_, err = fmt.Fprintf(a.stderr, "more: --page %s\n", res.Msg.NextPageToken)
			return err
		},
	}
	c.Flags().StringVar(&req.State, "state", "", "queued, running, completed, failed, cancelled or unknown")
	c.Flags().StringVar(&req.Runner, "runner", "", "only this runner")
	c.Flags().BoolVar(&req.Everybody, "everybody", false, "what all agents have queued or running, for admins")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "at most this many (default 50, at most 200)")
	c.Flags().StringVar(&req.PageToken, "page", "", "continue a list")
	choices(c, "state", skerryv1.StateQueued, skerryv1.StateRunning, skerryv1.StateCompleted, skerryv1.StateFailed, skerryv1.StateCancelled, skerryv1.StateUnknown)
	return c
}

func verdictText(e *skerryv1.Execution) string {
	v := e.Verdict
	switch {
	case v == nil:
		return "-"
	case v.ExitCode != nil:
		return fmt.Sprintf("%s %d", v.Kind, *v.ExitCode)
	case v.Signal != "":
		return v.Kind + " " + v.Signal
	}
	return v.Kind
}

func (a *app) execStatus() *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use: "status ID", Short: "Show one execution", Example: "  skerry exec status ex_01... --wait 1m", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.clients()
			if err != nil {
				return err
			}
			ms := waitMS(wait)
			deadline := time.Now().Add(wait)
			res, err := c.executions.GetExecution(cmd.Context(), connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: args[0], WaitMs: &ms}))
			if err != nil {
				return err
			}
			e, err := a.awaitUntil(cmd.Context(), c, res.Msg.Execution, deadline)
			if err != nil {
				return err
			}
			return a.printExecution(e)
		},
	}
	c.Flags().DurationVar(&wait, "wait", 0, "wait for its end at most this long")
	return c
}

func (a *app) printExecution(e *skerryv1.Execution) error {
	if a.json {
		return a.printJSON(e)
	}
	t := e.GetTimes()
	rows := [][]string{
		{"id", e.Id}, {"state", e.State}, {"verdict", verdictText(e)}, {"detail", orDash(e.GetVerdict().GetDetail())},
		{"command", commandText(e.Command)}, {"agent", e.Agent}, {"runner", e.Runner}, {"workspace", e.Workspace}, {"tier", e.Tier}, {"backend", e.Backend},
		{"accepted", stamp(t.GetAccepted())}, {"started", stamp(t.GetStarted())}, {"ended", stamp(t.GetEnded())},
		{"snapshot", orDash(e.GetSnapshot().GetDigest())}, {"parent", orDash(e.GetSnapshot().GetParent())},
		{"changes", fmt.Sprintf("%d created, %d modified, %d deleted", e.GetChanges().GetCreatedCount(), e.GetChanges().GetModifiedCount(), e.GetChanges().GetDeletedCount())},
	}
	if lost := notStored(e.GetSnapshot()); lost != "" {
		rows = append(rows, []string{"not stored", lost})
	}
	if len(e.Devices) > 0 {
		rows = append(rows, []string{"chips", devicesText(e)})
	}
	if e.WaitingFor != "" {
		rows = append(rows, []string{"waits for", e.WaitingFor})
	}
	if e.Problem != "" {
		rows = append(rows, []string{"problem", e.Problem})
	}
	if err := a.table(rows); err != nil {
		return err
	}
	printChanges(a.stdout, e.Changes)
	return nil
}

func (a *app) execLogs() *cobra.Command {
	var follow bool
	var tail uint32
	req := &skerryv1.ReadExecutionLogsRequest{}
	c := &cobra.Command{
		Use: "logs ID", Short: "Print an execution's output", Long: "Print an execution's output, every byte as it is. To type to the execution use skerry exec attach; to read its latest output as text, skerry top.",
		Example: "  skerry exec logs --follow ex_01...", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.clients()
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("tail") {
				req.TailBytes = &tail
			}
			out := &logPrinter{app: a, clients: c, id: args[0], cursor: req.Cursor, stream: req.Stream}
			return out.logs(cmd.Context(), follow, req.TailBytes)
		},
	}
	c.Flags().BoolVar(&follow, "follow", false, "go on until the execution has ended")
	c.Flags().Uint64Var(&req.Cursor, "cursor", 0, "start at this byte of the output")
	c.Flags().StringVar(&req.Stream, "stream", "", "only stdout or stderr")
	c.Flags().Uint32Var(&tail, "tail", 0, "start this many bytes before the end")
	choices(c, "stream", "stdout", "stderr")
	return c
}

// resumeFor is how long follow tries to go on after the daemons were lost.
const resumeFor = time.Minute

const resumePause = 300 * time.Millisecond

// mayResume: the daemons could not be reached or said to try again. An answer
// that names another problem stands. A broken connection counts as cancelled for
// Connect; whether the caller's own context ended is for the caller to know.
func mayResume(err error) bool {
	if p := problem.Of(err); p != nil {
		return p.Retryable || p.Reason == problem.RunnerUnreachable
	}
	var wireError *connect.Error
	return asConnect(err, &wireError) && connect.CodeOf(err) != connect.CodeDeadlineExceeded
}

func (a *app) execCancel() *cobra.Command {
	var wait time.Duration
	var reason string
	c := &cobra.Command{
		Use: "cancel ID", Short: "End an execution with all its processes", Example: "  skerry exec cancel ex_01... --reason 'wrong input'", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.clients()
			if err != nil {
				return err
			}
			ms := waitMS(wait)
			deadline := time.Now().Add(wait)
			res, err := c.executions.CancelExecution(cmd.Context(), connect.NewRequest(&skerryv1.CancelExecutionRequest{ExecutionId: args[0], Reason: reason, WaitMs: &ms}))
			if err != nil {
				return err
			}
			e, err := a.awaitUntil(cmd.Context(), c, res.Msg.Execution, deadline)
			if err != nil {
				return err
			}
			if err := a.printExecution(e); err != nil || skerryv1.Terminal(e.State) {
				return err
			}
			return &exitError{code: exitStillRunning}
		},
	}
	c.Flags().DurationVar(&wait, "wait", 30*time.Second, "how long to wait for its end")
	c.Flags().StringVar(&reason, "reason", "", "kept in the record")
	return c
}
