package memory

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/client"
	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/telemetry/mask"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	graphHits = 50
	// executionPages limits the search to the newest executions, 200 a page.
	executionPages = 10
)

type node struct {
	Label   string         `json:"label"`
	ID      string         `json:"id"`
	Excerpt string         `json:"excerpt"`
	Created time.Time      `json:"createdAt"`
	Extra   map[string]any `json:"extra"`
}

// graph collects the nodes that match a query. It sees only what the caller may.
type graph struct {
	api     *client.Client
	query   string
	hits    []node
	partial bool
}

func queryGraph(ctx context.Context, api *client.Client, query string) (toolkit.Result, error) {
	if err := checkQuery(query); err != nil {
		return toolkit.Result{}, err
	}
	g := &graph{api: api, query: query, hits: []node{}}
	err := cmp.Or(g.records(ctx, "plan"), g.records(ctx, "paper"), g.records(ctx, "evolve"), g.artifacts(ctx), g.executions(ctx))
	slices.SortStableFunc(g.hits, func(a, b node) int { return b.Created.Compare(a.Created) })
	return toolkit.Result{Value: map[string]any{"hits": g.hits[:min(len(g.hits), graphHits)], "total": len(g.hits), "truncated": g.partial || len(g.hits) > graphHits}}, err
}

func (g *graph) add(label, id string, created *timestamppb.Timestamp, extra map[string]any, text ...string) {
	if shown, found := excerpt(strings.Join(text, " "), g.query, 200); found || id == g.query {
		g.hits = append(g.hits, node{label, id, strings.TrimSpace(shown), created.AsTime(), extra})
	}
}

func (g *graph) records(ctx context.Context, kind string) error {
	res, err := remote.Tools(g.api).ListRecords(ctx, connect.NewRequest(&skerryv1.ListRecordsRequest{Kind: kind, Project: true}))
	if err != nil {
		return err
	}
	for _, r := range res.Msg.Records {
		var value map[string]any
		if err := json.Unmarshal(r.Value, &value); err != nil {
			return err
		}
		extra := map[string]any{"agent": r.Agent}
		for _, key := range []string{"title", "path", "textPath", "executionId", "status"} {
			if value[key] != nil {
				extra[key] = value[key]
			}
		}
		g.add(kind, r.Name, r.Created, extra, flatten(value))
	}
	return nil
}

func (g *graph) artifacts(ctx context.Context) error {
	for req := (&skerryv1.ListArtifactsRequest{}); ; {
		res, err := g.api.Artifacts.ListArtifacts(ctx, connect.NewRequest(req))
		if err != nil {
			return err
		}
		for _, a := range res.Msg.Artifacts {
			from := a.GetLatest().GetOrigin()
			g.add("artifact", a.Id, a.Created, map[string]any{"version": a.GetLatest().GetNumber(), "agent": from.GetAgent(), "path": from.GetPath(), "snapshot": from.GetSnapshot()},
				a.Name, a.Description, from.GetPath())
		}
		if req.PageToken = res.Msg.NextPageToken; req.PageToken == "" {
			return nil
		}
	}
}

func (g *graph) executions(ctx context.Context) error {
	req := &skerryv1.ListExecutionsRequest{Limit: 200, AllowPartial: true}
	for range executionPages {
		res, err := g.api.Executions.ListExecutions(ctx, connect.NewRequest(req))
		if err != nil {
			return err
		}
		for _, e := range res.Msg.Executions {
			c, wrote := e.GetCommand(), slices.Concat(e.GetChanges().GetCreated(), e.GetChanges().GetModified())
			g.add("execution", e.Id, e.GetTimes().GetAccepted(), map[string]any{"state": e.State, "snapshot": e.GetSnapshot().GetDigest(), "wrote": wrote[:min(len(wrote), 5)]},
				append([]string{mask.Command(c)}, wrote...)...)
		}
		g.partial = g.partial || len(res.Msg.UnreachableRunners) > 0
		if req.PageToken = res.Msg.NextPageToken; req.PageToken == "" {
			return nil
		}
	}
	g.partial = true
	return nil
}
