package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func npuSubmit(a *app) *cobra.Command {
	req := &skerryv1.SubmitJobRequest{}
	var wait time.Duration
	c := &cobra.Command{
		Use: "submit WORKLOAD", Short: "Queue a job", Args: cobra.ExactArgs(1),
		Long:    "Queue a job. With --wait, the exit code is the job's, or 124 if it has not finished in time.",
		Example: "  skerry npu submit npu.smoke_test --wait 1m\n  skerry npu submit antibody.protenix.v1 --env env_01... --config design.json --chips 4",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			ms, deadline := waitMS(min(wait, startHold)), time.Now().Add(wait)
			req.WorkloadId, req.WaitMs = args[0], &ms
			res, err := startWork(cmd.Context(), a, "job", "npu list", c.NPU.SubmitJob, req)
			if err != nil {
				return err
			}
			a.waitsForJob(res.Msg.Job.Id)
			defer tellQueued(cmd.Context(), a, c, res.Msg.Job.Execution)()
			job, err := awaitJob(cmd.Context(), c, res.Msg.Job, deadline)
			if err != nil {
				return err
			}
			if wait == 0 && !a.json {
				return a.println(job.Id)
			}
			if err := printJob(a, job); err != nil || wait == 0 {
				return err
			}
			return ended(a, job.Execution)
		}),
	}
	flags := c.Flags()
	optionFlags(c, req)
	runnerFlag(c, &req.Runner)
	flags.StringVar(&req.EnvironmentId, "env", "", "name or ID of the environment to use (see skerry env list)")
	flags.StringVar(&req.ConfigPath, "config", "", "path of the job's configuration file in the workspace")
	flags.Uint32Var(&req.Devices, "chips", 0, "number of devices (default: set by the workload)")
	flags.Int32Var(&req.Priority, "priority", 0, "priority among your own jobs, from -10 to 10")
	flags.StringVar(&req.IdempotencyKey, "idempotency-key", "", "run at most once for this key")
	flags.DurationVar(&wait, "wait", 0, "maximum time to wait for it to finish")
	return c
}

// awaitJob waits for a job's end until a time.
func awaitJob(ctx context.Context, c *client.Client, job *skerryv1.Job, deadline time.Time) (*skerryv1.Job, error) {
	for !skerryv1.Terminal(job.GetExecution().GetState()) {
		left := time.Until(deadline)
		if left <= 0 {
			break
		}
		ms := waitMS(left)
		res, err := longWait(ctx, deadline, c.NPU.GetJob, &skerryv1.GetJobRequest{JobId: job.Id, WaitMs: &ms})
		if err != nil {
			return nil, err
		}
		job = res.Msg.Job
	}
	return job, nil
}

func printJob(a *app, job *skerryv1.Job) error {
	if a.json {
		return a.printJSON(job)
	}
	e := job.Execution
	rows := [][]string{{"id", job.Id}, {"workload", job.WorkloadId}, {"state", job.State}, {"verdict", display.VerdictText(e)}, {"detail", display.OrDash(e.GetVerdict().GetDetail())},
		{"configuration", display.OrDash(job.ConfigPath)}, {"runner", e.GetRunner()}, {"chips", devicesText(e)},
		{"accepted", display.Stamp(e.GetTimes().GetAccepted())}, {"started", display.Stamp(e.GetTimes().GetStarted())}, {"ended", display.Stamp(e.GetTimes().GetEnded())}}
	if err := a.table(append(rows, overlapRows(e)...)); err != nil {
		return err
	}
	return printRanks(a, e)
}

func devicesText(e *skerryv1.Execution) string {
	text := ""
	for _, d := range e.GetDevices() {
		text += " " + d.Id
	}
	return display.OrDash(strings.TrimSpace(text))
}

func npuList(a *app) *cobra.Command {
	req := &skerryv1.ListJobsRequest{}
	c := &cobra.Command{
		Use: "list", Short: "List your jobs, newest first", Args: cobra.NoArgs, Example: "  skerry npu list --limit 10",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.NPU.ListJobs, req, func(res *skerryv1.ListJobsResponse) error {
				defer a.warnUnreachable(res.UnreachableRunners)
				rows := [][]string{{"ID", "WORKLOAD", "STATE", "VERDICT", "CHIPS", "ACCEPTED"}}
				for _, j := range res.Jobs {
					rows = append(rows, []string{j.Id, j.WorkloadId, j.State, display.VerdictText(j.Execution), gangPrefix(j.Execution) + devicesText(j.Execution), display.Stamp(j.Execution.GetTimes().GetAccepted()) + waitingSuffix(j.Execution)})
				}
				return a.page(rows, res.NextPageToken)
			})
		}),
	}
	c.Flags().StringVar(&req.Runner, "runner", "", "filter by runner")
	c.Flags().Uint32Var(&req.Limit, "limit", 0, "maximum number of results (default 50, at most 200)")
	pageFlag(c, &req.PageToken)
	return c
}

func npuStatus(a *app) *cobra.Command {
	var wait time.Duration
	c := &cobra.Command{
		Use: "status JOB", Short: "Show one job", Args: cobra.ExactArgs(1), Example: "  skerry npu status job_01... --wait 10m",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			ms, deadline := waitMS(wait), time.Now().Add(wait)
			if wait > 0 {
				a.waitsForJob(args[0])
			}
			res, err := c.NPU.GetJob(cmd.Context(), connect.NewRequest(&skerryv1.GetJobRequest{JobId: args[0], WaitMs: &ms}))
			if err != nil {
				return err
			}
			job, err := awaitJob(cmd.Context(), c, res.Msg.Job, deadline)
			if err != nil {
				return err
			}
			return printJob(a, job)
		}),
	}
	c.Flags().DurationVar(&wait, "wait", 0, "maximum time to wait for it to finish")
	return c
}

func npuLogs(a *app) *cobra.Command {
	var follow bool
	var cursor uint64
	c := &cobra.Command{
		Use: "logs JOB", Short: "Print a job's output", Args: cobra.ExactArgs(1), Example: "  skerry npu logs --follow job_01...",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			id, err := jobExecution(args[0])
			if err != nil {
				return err
			}
			out := &logPrinter{app: a, api: c, id: id, cursor: cursor}
			return out.logs(cmd.Context(), follow, nil)
		}),
	}
	c.Flags().BoolVar(&follow, "follow", false, "stream output until the job ends")
	c.Flags().Uint64Var(&cursor, "cursor", 0, "start at this byte of the output")
	return c
}

func npuResult(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "result JOB", Short: "List a finished job's result files; read them with skerry file cat", Args: cobra.ExactArgs(1), Example: "  skerry npu result job_01...",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.NPU.GetJobResult, &skerryv1.GetJobResultRequest{JobId: args[0]}, func(res *skerryv1.GetJobResultResponse) (err error) {
				rows := [][]string{{"SIZE", "PATH"}}
				for _, f := range res.Files {
					rows = append(rows, []string{fmt.Sprint(f.Size), f.Path})
				}
				err = a.table(rows)
				if len(res.Job.GetExecution().GetOverlapping()) > 0 {
					_, _ = fmt.Fprintln(a.stderr, "other executions ran at the same time and may have written some of these")
				}
				a.warnRankFiles(res.Job.GetExecution())
				if res.Truncated {
					_, _ = fmt.Fprintf(a.stderr, "the first %d files; there are more\n", len(res.Files))
				}
				for _, name := range res.Missing {
					_, _ = fmt.Fprintf(a.stderr, "the job lists %q, which is not a file in the workspace\n", name)
				}
				return err
			})
		}),
	}
}

func npuCancel(a *app) *cobra.Command {
	req := &skerryv1.CancelJobRequest{}
	c := &cobra.Command{
		Use: "cancel JOB", Short: "Cancel a queued or running job", Args: cobra.ExactArgs(1), Example: "  skerry npu cancel job_01... --reason 'wrong input'",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.JobId = args[0]
			res, err := c.NPU.CancelJob(cmd.Context(), connect.NewRequest(req))
			if err != nil {
				return err
			}
			job, err := awaitJob(cmd.Context(), c, res.Msg.Job, time.Now().Add(30*time.Second))
			if err != nil {
				return err
			}
			if err := printJob(a, job); err != nil || skerryv1.Terminal(job.GetExecution().GetState()) {
				return err
			}
			return &exitError{code: exitStillRunning}
		}),
	}
	c.Flags().StringVar(&req.Reason, "reason", "", "reason to record")
	return c
}
