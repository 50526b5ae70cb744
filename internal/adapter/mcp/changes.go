package mcp

import (
	"context"
	"fmt"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// buildWaitMS is the default wait for a build. Most clients give up on a call after 60 s.
const buildWaitMS = 50_000

// change is a response that reports a revision of an environment.
type change interface {
	GetEnvironment() *skerryv1.Environment
	GetRevision() *skerryv1.EnvironmentRevision
}

// changeArgs are the parameters of tools that build a revision.
type changeArgs struct {
	Wait *uint32 `json:"wait_ms,omitempty" max:"3600000" jsonschema:"Milliseconds to wait, within your client's timeout. Default: 50000. The build continues afterwards; follow it with environment_history."`
	Key  string  `json:"idempotency_key,omitempty" jsonschema:"Repeating a call with the same key returns the first revision instead of starting another. 1 to 128 characters of A-Z a-z 0-9 . _ : -"`
}

// start begins a change and waits for its completion.
func (a changeArgs) start(ctx context.Context, c Clients, begin func(key string, ms *uint32) (change, error)) (*result, error) {
	key := keyOrNew(ctx, a.Key)
	var warnings []string
	now, err := waiting[change]{given: a.Wait, usual: buildWaitMS, again: lookAtChange(ctx, c), say: buildingText,
		begin: func(ms *uint32) (change, error) {
			first, err := begin(key, ms)
			if w, ok := first.(interface{ GetWarnings() []string }); ok {
				warnings = w.GetWarnings()
			}
			return first, err
		}}.run(ctx)
	if err != nil {
		return nil, startError(err, key)
	}
	return changeSummary(now, warnings...)
}

// revision shows one revision with its packages, or waits for it and shows a summary.
func revision(ctx context.Context, c Clients, id string, ms uint32) (*result, error) {
	from := &skerryv1.GetRevisionResponse{Revision: &skerryv1.EnvironmentRevision{Id: id}}
	now, err := waiting[change]{given: &ms, from: from, again: lookAtChange(ctx, c), say: buildingText}.run(ctx)
	if err != nil {
		return nil, err
	}
	if ms == 0 {
		return revisionDetails(now)
	}
	return changeSummary(now)
}

// awaitBuild waits up to ms for an environment's newest revision.
func awaitBuild(ctx context.Context, c Clients, environment string, ms uint32) error {
	if ms == 0 {
		return nil
	}
	list, err := invoke(ctx, c.Environments.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: environment})
	if err == nil && len(list.Revisions) > 0 {
		_, err = revision(ctx, c, list.Revisions[0].Id, ms)
	}
	return err
}

func lookAtChange(ctx context.Context, c Clients) func(change, uint32) (change, error) {
	return func(now change, ms uint32) (change, error) {
		return invoke(ctx, c.Environments.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: now.GetRevision().GetId(), WaitMs: &ms})
	}
}

// buildingText is a progress message, or "" once the change has finished.
func buildingText(c change) string {
	if c.GetRevision().GetState() != "building" {
		return ""
	}
	text := fmt.Sprintf("revision %s is building", c.GetRevision().GetId())
	if began := c.GetRevision().GetStarted(); began != nil {
		text += fmt.Sprintf(" for %s", time.Since(began.AsTime()).Round(time.Second))
	}
	if steps := c.GetRevision().GetSteps(); len(steps) > 0 {
		last := steps[len(steps)-1]
		text += fmt.Sprintf(", at step %s: read its output with execution_logs for %s", last.GetName(), last.GetExecutionId())
	}
	return text
}
