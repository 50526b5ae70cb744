package mcp

import (
	"context"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// NPU runs operators' workloads on accelerators.
type NPU interface {
	ListWorkloads(context.Context, *connect.Request[skerryv1.ListWorkloadsRequest]) (*connect.Response[skerryv1.ListWorkloadsResponse], error)
	SubmitJob(context.Context, *connect.Request[skerryv1.SubmitJobRequest]) (*connect.Response[skerryv1.SubmitJobResponse], error)
	GetJob(context.Context, *connect.Request[skerryv1.GetJobRequest]) (*connect.Response[skerryv1.GetJobResponse], error)
	CancelJob(context.Context, *connect.Request[skerryv1.CancelJobRequest]) (*connect.Response[skerryv1.CancelJobResponse], error)
	GetJobResult(context.Context, *connect.Request[skerryv1.GetJobResultRequest]) (*connect.Response[skerryv1.GetJobResultResponse], error)
}

// shownResults bounds the files of a result that the text lists.
const shownResults = 200

var npuTools = []tool{{
	name: "run_npu_job", title: "Run a workload on accelerators", toolset: "npu", permission: skerryv1.PermissionNPU, effect: destructive,
	description: "Run an admin-approved workload on NPUs or GPUs. Operations: list_workloads (with configuration schemas), submit, status, logs, result (output files), cancel. " +
		"A job is queued until its devices are free, then uses them exclusively. Its completion is reported in your inbox. " + homeNote,
	handler: typed(runNPUJob),
}}

type jobArgs struct {
	Operation   string `json:"operation" enum:"list_workloads,submit,status,logs,result,cancel" jsonschema:"Operation to perform."`
	Workload    string `json:"workload_id,omitempty" jsonschema:"For submit: ID from list_workloads."`
	Environment string `json:"environment_id,omitempty" jsonschema:"For submit: name or ID from environment_list. The job uses its current revision."`
	Config      string `json:"config_path,omitempty" jsonschema:"For submit: path of the configuration file in the workspace."`
	Job         string `json:"job_id,omitempty" jsonschema:"For status, logs, result and cancel: the ID returned by submit."`
	Cursor      uint64 `json:"cursor,omitempty" jsonschema:"For logs: next_cursor of the previous page. Default: 0."`
	Wait        uint32 `json:"wait_ms,omitempty" max:"3600000" jsonschema:"For submit and status: milliseconds to wait, within your client's timeout. Default: 0."`
	Key         string `json:"idempotency_key,omitempty" bytes:"128" jsonschema:"For submit: repeating a call with the same key does not start another job."`
	Devices     uint32 `json:"chips,omitempty" jsonschema:"For submit: number of devices. Default: set by the workload."`
	optionArgs[skerryv1.SubmitJobRequest]
}

func runNPUJob(ctx context.Context, c Clients, a jobArgs) (*result, error) {
	id, err := ids.Parse(ids.Job, a.Job)
	switch {
	case a.Operation == "list_workloads":
		return forward(ctx, c.NPU.ListWorkloads, &skerryv1.ListWorkloadsRequest{}, func(r *skerryv1.ListWorkloadsResponse) string {
			return fmt.Sprintf("%d workloads\n", len(r.Workloads)) + rows(r.Workloads, workloadText)
		})
	case a.Operation == "submit":
		return submitJob(ctx, c.NPU, a)
	case err != nil:
		return nil, problem.Invalid("job_id", "use the ID returned by submit", "is not a job ID")
	case a.Operation == "status":
		return followJob(ctx, c.NPU, waiting[*skerryv1.Job]{given: &a.Wait, from: &skerryv1.Job{Id: id.String()}})
	case a.Operation == "logs":
		return logRequest{client: c.Executions, id: id.As(ids.Execution).String()}.page(ctx, a.Cursor)
	case a.Operation == "result":
		return jobFiles(ctx, c.NPU, id.String())
	}
	res, err := invoke(ctx, c.NPU.CancelJob, &skerryv1.CancelJobRequest{JobId: id.String(), Reason: "cancelled by the agent"})
	if err != nil {
		return nil, err
	}
	return jobResult(ctx, res.Job)
}

func workloadText(w *skerryv1.Workload) string {
	out := w.Id + ": " + w.Label
	if w.MaxNodes > 1 {
		out += fmt.Sprintf("; nodes from %d to %d", w.MinNodes, w.MaxNodes)
	}
	if w.EnvironmentRequired {
		out += "; needs environment_id"
	}
	if w.ConfigRequired {
		out += "; needs config_path"
	}
	if w.Unavailable != "" {
		out += "; unavailable: " + w.Unavailable
	}
	return out + "\n"
}

func submitJob(ctx context.Context, c NPU, a jobArgs) (*result, error) {
	key := keyOrNew(ctx, a.Key)
	r, err := followJob(ctx, c, waiting[*skerryv1.Job]{given: &a.Wait, begin: func(ms *uint32) (*skerryv1.Job, error) {
		req := &skerryv1.SubmitJobRequest{WorkloadId: a.Workload, EnvironmentId: a.Environment, ConfigPath: a.Config, IdempotencyKey: key, WaitMs: ms, Devices: a.Devices}
		proto.Merge(req, a.Options)
		res, err := invoke(ctx, c.SubmitJob, req)
		return res.GetJob(), err
	}})
	if err != nil {
		return nil, startError(err, key)
	}
	return r, nil
}

// followJob waits for the job that w names or begins.
func followJob(ctx context.Context, c NPU, w waiting[*skerryv1.Job]) (*result, error) {
	w.say = func(job *skerryv1.Job) string { return runningText(job.GetExecution()) }
	w.again = func(job *skerryv1.Job, ms uint32) (*skerryv1.Job, error) {
		res, err := invoke(ctx, c.GetJob, &skerryv1.GetJobRequest{JobId: job.GetId(), WaitMs: &ms})
		return res.GetJob(), err
	}
	job, err := w.run(ctx)
	if err != nil {
		return nil, err
	}
	return jobResult(ctx, job)
}

func jobResult(ctx context.Context, job *skerryv1.Job) (*result, error) {
	e, err := boundExecution(ctx, job.GetExecution())
	if err != nil {
		return nil, err
	}
	job.Execution = e.execution
	head := fmt.Sprintf("job %s (%s) is %s\n", job.Id, job.WorkloadId, job.State)
	r, err := message(job, head+e.text)
	if err == nil {
		r.ref, r.paged = outputRef(e.execution), true
	}
	return r, err
}

func jobFiles(ctx context.Context, c NPU, id string) (*result, error) {
	res, err := c.GetJobResult(ctx, connect.NewRequest(&skerryv1.GetJobResultRequest{JobId: id}))
	if err != nil {
		return nil, err
	}
	all := res.Msg.Files
	res.Msg.Files = all[:min(len(all), shownResults)]
	res.Msg.Truncated = res.Msg.Truncated || len(all) > shownResults
	overlapped := len(res.Msg.Job.GetExecution().GetOverlapping()) > 0
	res.Msg.Job.Execution = nil // its output is for status and logs
	var rows strings.Builder
	fmt.Fprintf(&rows, "job %s is %s; %s\n", res.Msg.Job.Id, res.Msg.Job.State, explain(ctx, fmt.Sprintf("%d files; read them with read_file", len(all))))
	for _, f := range res.Msg.Files {
		fmt.Fprintf(&rows, "%d %s\n", f.Size, clipText(f.Path, shownPath))
	}
	if overlapped {
		rows.WriteString("other executions ran at the same time and may have written some of these\n")
	}
	return message(res.Msg, rows.String())
}
