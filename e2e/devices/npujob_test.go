package devices

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func awaitJob(t *testing.T, c *devtest.Client, id string) *skerryv1.Job {
	t.Helper()
	res, err := c.NPU.GetJob(t.Context(), connect.NewRequest(&skerryv1.GetJobRequest{JobId: id, WaitMs: devtest.Millis(30 * time.Second)}))
	if err != nil {
		t.Fatal(err)
	}
	return res.Msg.Job
}

func TestI2JobGoesOnOverARestart(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewWorkloads(t)
	c, token := d.Agent("anna")
	c.Write(t, "data.txt", "data\n")
	c.Write(t, "job.json", `{"data": "data.txt", "wait": true}`+"\n")
	req := &skerryv1.SubmitJobRequest{WorkloadId: "test.copy.v1", ConfigPath: "job.json", IdempotencyKey: "once"}
	job := c.Submit(t, req)
	d.Eventually("it runs", func() bool { return strings.Contains(c.Log(t, job.Execution.Id, "stdout"), "chips 0,1 of 0,1\n") })
	if again := c.Submit(t, req); again.Id != job.Id {
		t.Errorf("the same key gave %s and %s", job.Id, again.Id)
	}
	d.Kill()
	d.Start()
	c = d.Client(token)
	d.AwaitChips(t, "hh")
	other, _ := d.Agent("ben")
	if _, err := other.NPU.GetJob(t.Context(), connect.NewRequest(&skerryv1.GetJobRequest{JobId: job.Id})); connect.CodeOf(err) != connect.CodeNotFound {
		t.Errorf("another agent's job: %v", err)
	}
	if _, err := c.NPU.GetJobResult(t.Context(), connect.NewRequest(&skerryv1.GetJobResultRequest{JobId: job.Id})); connect.CodeOf(err) != connect.CodeFailedPrecondition {
		t.Errorf("result of a running job: %v", err)
	}
	d.Signal("stop")
	job = awaitJob(t, c, job.Id)
	if job.State != "succeeded" || job.Execution.Workload.GetWorkloadId() != "test.copy.v1" || ids(job.Execution) != "fake0 fake1" {
		t.Fatalf("%v", job)
	}
	result, err := c.NPU.GetJobResult(t.Context(), connect.NewRequest(&skerryv1.GetJobResultRequest{JobId: job.Id}))
	if err != nil {
		t.Fatal(err)
	}
	if f := result.Msg.Files; len(f) != 1 || f[0].Path != "out/all.txt" || !f[0].Declared || strings.Join(result.Msg.Missing, " ") != "out/absent /etc/passwd" {
		t.Errorf("result %v", result.Msg)
	}
	if text := c.Read(t, "out/all.txt"); !strings.HasSuffix(text, "data\nmodel\n") || !strings.HasPrefix(text, `{"data"`) {
		t.Errorf("the job saw %q", text)
	}
	list, err := c.NPU.ListJobs(t.Context(), connect.NewRequest(&skerryv1.ListJobsRequest{}))
	if err != nil || len(list.Msg.Jobs) != 1 || list.Msg.Jobs[0].Id != job.Id {
		t.Errorf("list %v, %v", list, err)
	}
	d.AwaitChips(t, "ff")
}

// Whatever is wrong with a job's config is told before the job is queued.
func TestJobConfigsAreCheckedFirst(t *testing.T) {
	t.Parallel()
	d, manifests := devtest.NewWorkloads(t)
	c, _ := d.Agent("anna")
	c.Write(t, "data.txt", "data\n")
	c.Write(t, "good.json", `{"data": "data.txt"}`)
	c.Write(t, "broken.json", `{"data": `)
	c.Write(t, "other.json", `{"data": "data.txt", "more": 1}`)
	c.Write(t, "lost.json", `{"data": "nowhere"}`)
	c.Sh(t, "ln -s /etc/passwd out.json; mkfifo pipe.json; truncate -s 1G huge.json; ln -s ../../../../../etc/passwd data.link; echo '{\"data\": \"data.link\"}' >link.json")
	// Snapshots leave FIFOs out, but a command that runs can make one at any time.
	trees, err := filepath.Glob(filepath.Join(d.Dir, "data", "runner", "workspaces", "*", "tree"))
	if err != nil || len(trees) != 1 {
		t.Fatal(trees, err)
	}
	if err := syscall.Mkfifo(filepath.Join(trees[0], "fifo.json"), 0o666); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string][2]string{
		"out.json":     {"PATH_OUTSIDE_WORKSPACE", "configPath"},
		"../x.json":    {"PATH_OUTSIDE_WORKSPACE", "configPath"},
		"/etc/passwd":  {"PATH_OUTSIDE_WORKSPACE", "configPath"},
		"fifo.json":    {"NOT_A_FILE", "configPath"},
		"huge.json":    {"LIMIT_EXCEEDED", "configPath"},
		"broken.json":  {"JOB_CONFIG_INVALID", "configPath"},
		"other.json":   {"JOB_CONFIG_INVALID", "configPath/more"},
		"lost.json":    {"NOT_FOUND", "configPath/data"},
		"link.json":    {"PATH_OUTSIDE_WORKSPACE", "configPath/data"},
		"absent.json":  {"NOT_FOUND", "configPath"},
		"":             {"JOB_CONFIG_INVALID", "configPath"},
		"-option.json": {"JOB_CONFIG_INVALID", "configPath"},
	} {
		_, err := c.NPU.SubmitJob(t.Context(), connect.NewRequest(&skerryv1.SubmitJobRequest{WorkloadId: "test.copy.v1", ConfigPath: name}))
		if p := problem.Of(err); p.GetReason() != want[0] || p.GetField() != want[1] || p.GetRemedy() == "" {
			t.Errorf("%q: %s in %s: %v", name, p.GetReason(), p.GetField(), err)
		}
	}
	for _, req := range []*skerryv1.SubmitJobRequest{{WorkloadId: "unknown"}, {WorkloadId: "antibody.protenix.v1", ConfigPath: "good.json"},
		{WorkloadId: "test.copy.v1", ConfigPath: "good.json", Devices: 3}, {WorkloadId: "test.copy.v1", ConfigPath: "good.json", EnvironmentId: "rev_06h9dax01w0000d5p5vq4eg2t0"},
		{WorkloadId: "test.copy.v1", ConfigPath: "good.json", Priority: 11}} {
		if _, err := c.NPU.SubmitJob(t.Context(), connect.NewRequest(req)); err == nil || problem.Of(err).GetField() == "" {
			t.Errorf("%v: %v", req, err)
		}
	}
	if list, err := c.NPU.ListJobs(t.Context(), connect.NewRequest(&skerryv1.ListJobsRequest{})); err != nil || len(list.Msg.Jobs) != 0 {
		t.Errorf("something was queued: %v, %v", list, err)
	}

	// A manifest that changes counts from the next call on; one with a mistake is
	// left out, and admins learn where the mistake is.
	devtest.WriteFile(t, filepath.Join(manifests, "copy.yaml"), strings.Replace(devtest.CopyManifest, "time_limit: 1m", "time_limit: soon", 1))
	if _, err := c.NPU.SubmitJob(t.Context(), connect.NewRequest(&skerryv1.SubmitJobRequest{WorkloadId: "test.copy.v1", ConfigPath: "good.json"})); connect.CodeOf(err) != connect.CodeNotFound {
		t.Errorf("workload of a bad manifest: %v", err)
	}
	all, err := d.Admin().NPU.ListWorkloads(t.Context(), connect.NewRequest(&skerryv1.ListWorkloadsRequest{Runner: "local"}))
	if err != nil || len(all.Msg.Problems) != 1 || !strings.Contains(all.Msg.Problems[0], "copy.yaml:8:") {
		t.Errorf("problems %v, %v", all, err)
	}
	devtest.WriteFile(t, filepath.Join(manifests, "copy.yaml"), devtest.CopyManifest)
	if job := c.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "test.copy.v1", ConfigPath: "good.json", Devices: 1, WaitMs: devtest.Millis(20 * time.Second)}); job.State != "succeeded" {
		t.Errorf("%v", job)
	}
}

func TestJobsAreCancelled(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewWorkloads(t)
	c, _ := d.Agent("anna")
	c.Write(t, "data.txt", "data\n")
	c.Write(t, "job.json", `{"data": "data.txt", "wait": true}`)
	running := c.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "test.copy.v1", ConfigPath: "job.json"})
	queued := c.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "test.copy.v1", ConfigPath: "job.json"})
	d.Eventually("it runs", func() bool { return strings.Contains(c.Log(t, running.Execution.Id, "stdout"), "chips") })
	for _, job := range []*skerryv1.Job{queued, running, running} {
		res, err := c.NPU.CancelJob(t.Context(), connect.NewRequest(&skerryv1.CancelJobRequest{JobId: job.Id, WaitMs: devtest.Millis(30 * time.Second)}))
		if err != nil || res.Msg.Job.State != "cancelled" {
			t.Errorf("%v, %v", res, err)
		}
	}
	result, err := c.NPU.GetJobResult(t.Context(), connect.NewRequest(&skerryv1.GetJobResultRequest{JobId: running.Id}))
	if err != nil || len(result.Msg.Files) != 2 || strings.Join(result.Msg.Missing, "") != "out/list" {
		t.Errorf("what it left: %v, %v", result, err)
	}
	d.AwaitChips(t, "ff")
}

// A list that a job floods is read as far as it has a meaning.
func TestI10ListOfResults(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewWorkloads(t)
	c, _ := d.Agent("anna")
	c.Write(t, "data.txt", "flood\n")
	c.Write(t, "job.json", `{"data": "data.txt"}`)
	job := awaitJob(t, c, c.Submit(t, &skerryv1.SubmitJobRequest{WorkloadId: "test.copy.v1", ConfigPath: "job.json"}).Id)
	result, err := c.NPU.GetJobResult(t.Context(), connect.NewRequest(&skerryv1.GetJobResultRequest{JobId: job.Id}))
	if err != nil || job.State != "succeeded" || !result.Msg.Truncated || len(result.Msg.Files) != 1 || strings.Join(result.Msg.Missing, " ") != "out/absent /etc/passwd" {
		t.Errorf("%s: %v, %v", job.State, result, err)
	}
}

//skerry:test quick
func TestMCPRunsAJob(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewNPUs(t, "1")
	s := d.MCP(t)
	text, list := s.Good("run_npu_job", map[string]any{"operation": "list_workloads"})
	if len(list["workloads"].([]any)) != 2 || !strings.Contains(text, "npu.smoke_test") || !strings.Contains(text, "unavailable: ") {
		t.Errorf("workloads: %s", text)
	}
	s.WantReason("JOB_CONFIG_INVALID", "config_path", "run_npu_job", map[string]any{"operation": "submit", "workload_id": "npu.smoke_test", "config_path": "x.json"})
	_, job := s.Good("run_npu_job", map[string]any{"operation": "submit", "workload_id": "npu.smoke_test", "wait_ms": 20000})
	if job["state"] != "succeeded" {
		t.Fatalf("%v", job)
	}
	id := map[string]any{"operation": "logs", "job_id": job["id"]}
	if text, _ := s.Good("run_npu_job", id); !strings.Contains(text, `"ok": true`) {
		t.Errorf("logs: %s", text)
	}
	for _, operation := range []string{"status", "result", "cancel"} {
		id["operation"] = operation
		if text, _ := s.Good("run_npu_job", id); !strings.Contains(text, "succeeded") {
			t.Errorf("%s: %s", operation, text)
		}
	}
	s.WantReason("INVALID_ARGUMENT", "job_id", "run_npu_job", map[string]any{"operation": "status", "job_id": "ex_1"})
	if text, _ := s.Good("run_shell", map[string]any{"command": "ls /dev/fakenpu0", "npu": 1}); !strings.Contains(text, "/dev/fakenpu0") {
		t.Errorf("run_shell: %s", text)
	}
}
