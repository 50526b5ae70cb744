package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// waitingLookupLimit is longer than the coordinator waits for a runner that does not respond.
const waitingLookupLimit = 5 * time.Second

// waitingConcurrent returns the ids of a workspace's queued concurrent executions, oldest first.
// After an error, it returns those that it has found, because the upload has already succeeded.
func waitingConcurrent(ctx context.Context, api *client.Client, workspace string) (ids []string) {
	ctx, cancel := context.WithTimeout(ctx, waitingLookupLimit)
	defer cancel()
	req := &skerryv1.ListExecutionsRequest{State: skerryv1.StateQueued, AllowPartial: true, Limit: 200}
	for more := true; more; more = req.PageToken != "" {
		res, err := api.Executions.ListExecutions(ctx, connect.NewRequest(req))
		if err != nil {
			break
		}
		for _, e := range res.Msg.Executions {
			if e.Workspace == workspace && e.Command.GetConcurrent() {
				ids = append(ids, e.Id)
			}
		}
		req.PageToken = res.Msg.NextPageToken
	}
	slices.Sort(ids)
	return ids
}

// noteWaiting names the executions that will run the uploaded files.
func (a *app) noteWaiting(ids []string, workspace string) {
	if len(ids) == 0 {
		return
	}
	_, _ = fmt.Fprintf(a.stderr, "skerry: these concurrent executions are still queued, and will use the changed files: %s\n", firstFew(ids))
	_, _ = fmt.Fprintf(a.stderr, "skerry: to keep a job's files as they are, submit it from a fork: SKERRY_TOKEN=$(skerry agent fork NAME --workspace %s) skerry run ...\n",
		display.OneLine(workspace))
}
