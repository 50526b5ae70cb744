package rpc

import (
	"cmp"
	"context"
	"net/http"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/workspace"
)

// workspaceForLaunch is workspaceOf for a command or a job. If the call only checks one that will wait
// in the leader's queue, it also refuses a workspace that needs repair, as a submission does.
func workspaceForLaunch(ctx context.Context, all *workspace.Manager, h http.Header, key string) (*workspace.Workspace, error) {
	w, err := workspaceOf(ctx, all, h)
	onlyChecks := h.Get(skerryv1.HeaderOnlyKnown) != "" && key == ""
	if err != nil || !onlyChecks || w.Writable() == nil {
		return w, err
	}
	if err := w.Admit(ctx); problem.Of(err).GetReason() == problem.WorkspaceNeedsRepair {
		return nil, err
	}
	return w, nil
}

// checksOnlyOptions reports whether a call starts nothing, and has neither a key nor a workspace.
// The coordinator so asks a home whether it would accept a command whose workspace is on a visit.
func checksOnlyOptions(h http.Header, key string) bool {
	return h.Get(skerryv1.HeaderOnlyKnown) != "" && h.Get(skerryv1.HeaderWorkspace) == "" && key == ""
}

// checkOptions answers such a call for a command.
func (s executions) checkOptions(ctx context.Context, h http.Header, o *skerryv1.RunOptions, l *execution.Launch, command *skerryv1.Command) error {
	if err := s.submitter.useDevices(ctx, h, o, l); err != nil {
		return err
	}
	return s.submitter.checkSharedOptions(submission{header: h, options: o, prefix: "options.", launch: l, command: command})
}

// checkOptions answers such a call for a job.
func (s npuCalls) checkOptions(ctx context.Context, h http.Header, m *skerryv1.SubmitJobRequest) error {
	work, err := s.workload(m.WorkloadId)
	if err != nil {
		return err
	}
	sub := submission{header: h, options: m, launch: &execution.Launch{}, command: &skerryv1.Command{}}
	_, err = s.jobDevices(ctx, h, work, m)
	if err = cmp.Or(checkPriority(m.Priority), err, jobNodes(work, m.Nodes, sub.launch, sub.command)); err != nil {
		return err
	}
	return s.submitter.checkSharedOptions(sub)
}

// checkSharedOptions always returns an error. Valid options get that of a key which has started nothing.
// The coordinator checks resources and volumes itself, from the runner's reports.
func (s *submitter) checkSharedOptions(sub submission) error {
	if err := cmp.Or(s.applyConcurrency(sub), s.applyGrace(sub)); err != nil {
		return sub.noteDefault(err)
	}
	return problem.Draining(s.name, sub.header.Get(skerryv1.HeaderOnlyKnown))
}
