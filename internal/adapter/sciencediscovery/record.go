package sciencediscovery

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"skerry.internal/client"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// record is an execution in the protocol's form.
type record struct {
	ID           string `json:"id"`
	SessionID    string `json:"sessionId"`
	AgentID      string `json:"agentId"`
	State        string `json:"state"`
	QueuedAt     string `json:"queuedAt"`
	StartedAt    string `json:"startedAt,omitempty"`
	FinishedAt   string `json:"finishedAt,omitempty"`
	Result       object `json:"result,omitempty"`
	Version      object `json:"version,omitempty"`
	Error        string `json:"error,omitempty"`
	LogTruncated bool   `json:"logTruncated,omitempty"`
}

// signals are Linux's numbers, which a shell adds to 128.
var signals = strings.Fields("SIGHUP SIGINT SIGQUIT SIGILL SIGTRAP SIGABRT SIGBUS SIGFPE SIGKILL SIGUSR1 SIGSEGV SIGUSR2 SIGPIPE SIGALRM SIGTERM")

func exitCode(v *skerryv1.Verdict) int {
	if v.GetKind() == skerryv1.VerdictExited {
		return int(v.GetExitCode())
	}
	return 128 + 1 + slices.Index(signals, v.GetSignal())
}

// failure is empty if the command ended by itself.
func failure(v *skerryv1.Verdict) string {
	if v == nil || v.Kind == skerryv1.VerdictExited || v.Kind == skerryv1.VerdictSignaled {
		return ending.Notice(v)
	}
	return strings.TrimSuffix("execution "+strings.ReplaceAll(v.Kind, "_", " ")+": "+cmp.Or(v.Detail, v.Limit), ": ")
}

func (s *executions) record(ctx context.Context, x run) (*record, error) {
	rec := &record{ID: x.Request.ExecutionID, SessionID: x.Request.PermissionEpoch.SessionID, AgentID: x.Request.AgentID, State: skerryv1.StateQueued, QueuedAt: isoTime(x.Queued)}
	switch {
	case x.Execution != "":
		return rec, s.complete(ctx, x, rec)
	case x.Refusal != "":
		rec.State, rec.Error, rec.FinishedAt = skerryv1.StateFailed, x.Refusal, isoTime(x.Settled)
	case x.Command == nil:
		rec.State, rec.FinishedAt = skerryv1.StateCancelled, isoTime(x.Settled)
	}
	return rec, nil
}

// complete adds what the cluster knows.
func (s *executions) complete(ctx context.Context, x run, rec *record) error {
	api, err := s.agents.at(ctx, x.Slot)
	if err != nil {
		return err
	}
	res, err := call(ctx, api.Executions.GetExecution, &skerryv1.GetExecutionRequest{ExecutionId: x.Execution})
	if err != nil {
		return err
	}
	e := res.Execution
	rec.State, rec.StartedAt = e.State, isoStamp(e.Times.GetStarted())
	if !skerryv1.Terminal(e.State) {
		return nil
	}
	rec.FinishedAt, rec.Error = isoStamp(cmp.Or(e.Times.GetEnded(), e.Times.GetCommitted())), failure(e.Verdict)
	if e.Verdict.GetKind() == skerryv1.VerdictStartFailed {
		rec.StartedAt = ""
	}
	if rec.StartedAt == "" || e.Snapshot == nil || e.State == skerryv1.StateUnknown {
		return nil
	}
	if limit := x.Request.MaxWorkspaceBytes; limit > 0 && e.Snapshot.Bytes > limit {
		rec.State, rec.Error = skerryv1.StateFailed, fmt.Sprintf("the workspace exceeds its quota of %d bytes", limit)
	}
	rec.Version = object{"pool": "agent-state", "digest": e.Snapshot.Digest, "size": e.Snapshot.Bytes, "mediaType": "application/vnd.skerry.snapshot"}
	return s.addResult(ctx, api, x.Request, e, rec)
}

func (s *executions) addResult(ctx context.Context, api *client.Client, req request, e *skerryv1.Execution, rec *record) error {
	out, err := readOutput(ctx, api, e, cmp.Or(req.MaxOutputBytes, maxOutput))
	if err != nil {
		return err
	}
	created, modified, err := changedFiles(ctx, api, e)
	if err != nil {
		return err
	}
	revision := "system-shell-bwrap-v1"
	if e.Environment != nil {
		revision, err = s.environments.original(e.Environment.RevisionId)
	} else if req.Language != "shell" {
		revision = req.PermissionEpoch.EnvironmentRevisionID
	}
	rec.LogTruncated = out.Truncated
	rec.Result = object{"executionId": rec.ID, "exitCode": exitCode(e.Verdict), "stdout": out.Stdout, "stderr": out.Stderr, "createdFiles": list(created), "modifiedFiles": list(modified),
		"startedAt": rec.StartedAt, "finishedAt": rec.FinishedAt, "language": req.Language, "kernelMode": "ephemeral", "kernelId": "ephemeral:" + rec.ID, "cgroupMode": "none",
		"sandbox": "bubblewrap", "runnerVersion": s.cfg.Version, "environmentRevisionId": revision, "environmentVariables": req.variables(), "workingDirectory": path.Join("/workspace", req.Cwd),
		"networkPolicy": req.PermissionEpoch.networkMode(), "networkAccessRevision": cmp.Or(req.PermissionEpoch.NetworkAccess.Revision, "none"), "workspaceSnapshot": rec.Version}
	return err
}

// changedFiles returns complete, sorted lists of regular files. The execution's own
// lists are limited and have other entries too; they serve once its snapshot has expired.
func changedFiles(ctx context.Context, api *client.Client, e *skerryv1.Execution) (created, modified []string, err error) {
	c := e.Changes
	if c.GetTruncated() {
		created, modified, err = compareSnapshots(ctx, api, e.Snapshot)
	} else if created, err = onlyFiles(ctx, api, e.Snapshot.Digest, c.GetCreated()); err == nil {
		modified, err = onlyFiles(ctx, api, e.Snapshot.Digest, c.GetModified())
	}
	if reason(err) == problem.NotFound {
		return slices.Sorted(slices.Values(c.GetCreated())), slices.Sorted(slices.Values(c.GetModified())), nil
	}
	return created, modified, err
}

func onlyFiles(ctx context.Context, api *client.Client, snapshot string, paths []string) (names []string, err error) {
	found, err := statEntries(ctx, api, snapshot, paths)
	maps.DeleteFunc(found, func(_ string, f *skerryv1.FileInfo) bool { return irregular(f) })
	return slices.Sorted(maps.Keys(found)), err
}

func compareSnapshots(ctx context.Context, api *client.Client, s *skerryv1.Snapshot) (created, modified []string, err error) {
	before := map[string]string{}
	if s.Parent != "" {
		old, err := regularFiles(ctx, api, listing(s.Parent, "", true))
		if err != nil {
			return nil, nil, err
		}
		for _, f := range old {
			before[f.Path] = f.Digest
		}
	}
	after, err := regularFiles(ctx, api, listing(s.Digest, "", true))
	for _, f := range after {
		if digest, existed := before[f.Path]; !existed {
			created = append(created, f.Path)
		} else if digest != f.Digest {
			modified = append(modified, f.Path)
		}
	}
	return created, modified, err
}
