package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (a *app) npuSubmit() *cobra.Command {
	req := &skerryv1.SubmitJobRequest{}
	var wait time.Duration
	c := &cobra.Command{
		Use: "submit WORKLOAD", Short: "Queue a job", Args: cobra.ExactArgs(1),
		Long:    "Queue a job. With --wait the exit code is the job's own, or 124 when it still runs then.",
		Example: "  skerry npu submit npu.smoke_test --wait 1m\n  skerry npu submit antibody.protenix.v1 --env env_01... --config design.json --chips 4",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.clients()
			if err != nil {
				return err
			}
			ms, deadline := waitMS(wait), time.Now().Add(wait)
			req.WorkloadId, req.WaitMs = args[0], &ms
			res, err := c.npu.SubmitJob(cmd.Context(), connect.NewRequest(req))
			if err != nil {
				return err
			}
			job, err := a.awaitJob(cmd.Context(), c, res.Msg.Job, deadline)
			if err != nil {
				return err
			}
			if wait == 0 && !a.json {
				_, err := fmt.Fprintln(a.stdout, job.Id)
				return err
			}
			if err := a.printJob(job); err != nil || wait == 0 {
				return err
			}
			return a.ended(job.Execution)
		},
	}
	flags := c.Flags()
	runnerFlag(c, &req.Runner)
	flags.StringVar(&req.EnvironmentId, "env", "", "environment that it runs in (skerry env list)")
	flags.StringVar(&req.ConfigPath, "config", "", "its configuration, a file of the workspace")
	flags.Uint32Var(&req.Devices, "chips", 0, "how many chips (default: the workload's)")
	flags.Int32Var(&req.Priority, "priority", 0, "-10 to 10 among your own jobs")
	flags.StringVar(&req.IdempotencyKey, "idempotency-key", "", "run at most once for this key")
	flags.DurationVar(&wait, "wait", 0, "wait for its end at most this long")
	return c
}

// awaitJob waits for a job's end until a time.
func (a *app) awaitJob(ctx context.Context, c *clients, job *skerryv1.Job, deadline time.Time) (*skerryv1.Job, error) {
	for !skerryv1.Terminal(job.GetExecution().GetState()) {
		left := time.Until(deadline)
		if left <= 0 {
			break
		}
		ms := waitMS(left)
		res, err := c.npu.GetJob(ctx, connect.NewRequest(&skerryv1.GetJobRequest{JobId: job.Id, WaitMs: &ms}))
		if err != nil {
			return nil, err
		}
		job = res.Msg.Job
	}
	return job, nil
}

func (a *app) printJob(job *skerryv1.Job) error {
	if a.json {
		return a.printJSON(job)
	}
	e := job.Execution
	rows := [][]string{{"id", job.Id}, {"workload", job.WorkloadId}, {"state", job.State}, {"verdict", verdictText(e)}, {"detail", orDash(e.GetVerdict().GetDetail())},
		{"configuration", orDash(job.ConfigPath)}, {"runner", e.GetRunner()}, {"chips", devicesText(e)},
		{"accepted", stamp(e.GetTimes().GetAccepted())}, {"started", stamp(e.GetTimes().GetStarted())}, {"ended", stamp(e.GetTimes().GetEnded())}}
	if e.GetWaitingFor() != "" {
		rows = append(rows, []string{"waits for", e.GetWaitingFor()})
	}
	return a.table(rows)
}

func devicesText(e *skerryv1.Execution) string {
	text := ""
	for _, d := range e.GetDevices() {
		text += " " + d.Id
	}
	return orDash(strings.TrimSpace(text))
}

func (a *app) npuList() *cobra.Command {
	req := &skerryv1.ListJobsRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List your jobs, newest first", Args: cobra.NoArgs, Example: "  skerry npu list --limit 10",
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := a.clients()
			if err != nil {
				return err
			}
			res, err := c.npu.ListJobs(cmd.Context(), connect.NewRequest(req))
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(res.Msg)
			}
			defer a.warnUnreachable(res.Msg.UnreachableRunners)
			rows := [][]string{{"ID", "WORKLOAD", "STATE", "VERDICT", "CHIPS", "ACCEPTED"}}
			for _, j := range res.Msg.Jobs {
				rows = append(rows, []string{j.Id, j.WorkloadId, j.State, verdictText(j.Execution), devicesText(j.Execution), stamp(j.Execution.GetTimes().GetAccepted())})
			}
			if err := a.table(rows); err != nil || res.Msg.NextPageToken == "" {
				return err
			}
			_, err = fmt.Fprintf(a.stderr, "more: --page %s\n", res.Msg.NextPageToken)
			return err
		},
	}
	c.Flags().StringVar(&req.Runner, "runner", "", "only this runner")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "at most this many (default 50, at most 200)")
	c.Flags().StringVar(&req.PageToken, "page", "", "continue a list")
	return c
}

func (a *app) npuStatus() *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use: "status JOB", Short: "Show one job", Args: cobra.ExactArgs(1), Example: "  skerry npu status job_01... --wait 10m",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.clients()
			if err != nil {
				return err
			}
			ms, deadline := waitMS(wait), time.Now().Add(wait)
			res, err := c.npu.GetJob(cmd.Context(), connect.NewRequest(&skerryv1.GetJobRequest{JobId: args[0], WaitMs: &ms}))
			if err != nil {
				return err
			}
			job, err := a.awaitJob(cmd.Context(), c, res.Msg.Job, deadline)
			if err != nil {
				return err
			}
			return a.printJob(job)
		},
	}
	c.Flags().DurationVar(&wait, "wait", 0, "wait for its end at most this long")
	return c
}

func (a *app) npuLogs() *cobra.Command {
	var follow bool
	var cursor uint64
	c := &cobra.Command{
		Use: "logs JOB", Short: "Print a job's output", Args: cobra.ExactArgs(1), Example: "  skerry npu logs --follow job_01...",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := jobExecution(args[0])
			if err != nil {
				return err
			}
			c, err := a.clients()
			if err != nil {
				return err
			}
			out := &logPrinter{app: a, clients: c, id: id, cursor: cursor}
			return out.logs(cmd.Context(), follow, nil)
		},
	}
	c.Flags().BoolVar(&follow, "follow", false, "go on until the job has ended")
	c.Flags().Uint64Var(&cursor, "cursor", 0, "start at this byte of the output")
	return c
}

func (a *app) npuResult() *cobra.Command {
	return &cobra.Command{
		Use: "result JOB", Short: "List the files that an ended job left; read them with: skerry file cat PATH", Args: cobra.ExactArgs(1), Example: "  skerry npu result job_01...",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.clients()
			if err != nil {
				return err
			}
			res, err := c.npu.GetJobResult(cmd.Context(), connect.NewRequest(&skerryv1.GetJobResultRequest{JobId: args[0]}))
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(res.Msg)
			}
			rows := [][]string{{"SIZE", "PATH"}}
			for _, f := range res.Msg.Files {
				rows = append(rows, []string{fmt.Sprint(f.Size), f.Path})
			}
			err = a.table(rows)
			if res.Msg.Truncated {
				_, _ = fmt.Fprintf(a.stderr, "the first %d files; there are more\n", len(res.Msg.Files))
			}
			for _, name := range res.Msg.Missing {
				_, _ = fmt.Fprintf(a.stderr, "the job lists %q, which is no file of the workspace\n", name)
			}
			return err
		},
	}
}

func (a *app) npuCancel() *cobra.Command {
	req := &skerryv1.CancelJobRequest{}
	c := &cobra.Command{
		Use: "cancel JOB", Short: "End a job, or take it from the queue", Args: cobra.ExactArgs(1), Example: "  skerry npu cancel job_01... --reason 'wrong input'",
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.clients()
			if err != nil {
				return err
			}
			req.JobId = args[0]
			res, err := c.npu.CancelJob(cmd.Context(), connect.NewRequest(req))
			if err != nil {
				return err
			}
			job, err := a.awaitJob(cmd.Context(), c, res.Msg.Job, time.Now().Add(30*time.Second))
			if err != nil {
				return err
			}
			if err := a.printJob(job); err != nil || skerryv1.Terminal(job.GetExecution().GetState()) {
				return err
			}
			return &exitError{code: exitStillRunning}
		},
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "kept in the record")
	return c
}
