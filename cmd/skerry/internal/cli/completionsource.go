package cli

import (
	"context"
	"path"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// offered asks for one list and makes words of it.
func offered[Req, Res any](ctx context.Context, call unary[Req, Res], req *Req, words func(*Res, func(string, ...string))) ([]cobra.Completion, error) {
	res, err := call(ctx, connect.NewRequest(req))
	if err != nil {
		return nil, err
	}
	var out []cobra.Completion
	words(res.Msg, func(value string, about ...string) { out = append(out, word(value, about...)...) })
	return out, nil
}

// flag is the value that was given for a flag before.
func (at completing) flag(name string) string {
	if f := at.cmd.Flag(name); f != nil {
		return f.Value.String()
	}
	return ""
}

func (at completing) workspace() *skerryv1.WorkspaceSelector {
	return &skerryv1.WorkspaceSelector{Runner: at.flag("runner"), Id: at.flag("workspace"), Branch: at.flag("branch")}
}

// workspacePaths are what lies in the directory that the word names so far.
func workspacePaths(ctx context.Context, c *client.Client, at completing) ([]cobra.Completion, error) {
	return pathsOf(ctx, c, at.workspace(), at.word)
}

func pathsOf(ctx context.Context, c *client.Client, of *skerryv1.WorkspaceSelector, word string) ([]cobra.Completion, error) {
	dir, start := path.Split(word)
	req := &skerryv1.ListFilesRequest{Path: strings.TrimSuffix(dir, "/"), Workspace: of}
	if start != "" && !strings.ContainsAny(start, `*?[]\{}`) {
		req.Glob = start + "*" // a page might not reach it
	}
	return offered(ctx, c.Files.ListFiles, req, func(res *skerryv1.ListFilesResponse, add func(string, ...string)) {
		for _, f := range res.Files {
			if f.Type == "dir" {
				f.Path += "/"
			}
			add(f.Path)
		}
	})
}

// transferPaths are workspaces, then the paths of the one that was chosen.
func transferPaths(ctx context.Context, c *client.Client, at completing) ([]cobra.Completion, error) {
	id, start, chosen := strings.Cut(at.word, ":")
	if !chosen {
		return offered(ctx, c.Transfers.ListTransferWorkspaces, &skerryv1.ListTransferWorkspacesRequest{}, func(res *skerryv1.ListTransferWorkspacesResponse, add func(string, ...string)) {
			for _, w := range res.Workspaces {
				add(w.Id+":", "of", w.Agent, "on", w.Runner)
			}
		})
	}
	paths, err := pathsOf(ctx, c, &skerryv1.WorkspaceSelector{Id: id}, start)
	for i := range paths {
		paths[i] = id + ":" + paths[i]
	}
	return paths, err
}

func snapshotIDs(ctx context.Context, c *client.Client, at completing) ([]cobra.Completion, error) {
	of := at.workspace()
	if id, _, ok := strings.Cut(strings.Join(at.args, " "), ":"); ok && strings.HasPrefix(id, "ws_") { // of a transfer
		of = &skerryv1.WorkspaceSelector{Id: id}
	}
	return offered(ctx, c.Workspaces.History, &skerryv1.HistoryRequest{Workspace: of}, func(res *skerryv1.HistoryResponse, add func(string, ...string)) {
		for _, r := range res.Revisions {
			add(r.GetSnapshot().GetDigest(), display.Stamp(r.Time), r.SourceKind, r.Source)
		}
	})
}

func chipIDs(ctx context.Context, c *client.Client, at completing) ([]cobra.Completion, error) {
	return offered(ctx, c.NPU.ListDevices, &skerryv1.ListDevicesRequest{Runner: at.flag("runner")}, func(res *skerryv1.ListDevicesResponse, add func(string, ...string)) {
		for _, d := range res.Devices {
			add(d.Id, d.Model, d.State)
		}
	})
}

func runnerNames(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Runners.ListRunners, &skerryv1.ListRunnersRequest{}, func(res *skerryv1.ListRunnersResponse, add func(string, ...string)) {
		for _, r := range res.Runners {
			add(r.Name, r.State, r.Schedule)
		}
	})
}

func executionIDs(state string) source {
	return func(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
		return offered(ctx, c.Executions.ListExecutions, &skerryv1.ListExecutionsRequest{State: state, AllowPartial: true}, func(res *skerryv1.ListExecutionsResponse, add func(string, ...string)) {
			for _, e := range res.Executions {
				add(e.Id, e.State, commandText(e.Command))
			}
		})
	}
}

func workspaceIDs(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{}, func(res *skerryv1.ListWorkspacesResponse, add func(string, ...string)) {
		for _, w := range res.Workspaces {
			add(w.Id, "of", w.Agent, "on", w.Runner)
		}
	})
}

func transferIDs(running bool) source {
	req := &skerryv1.ListTransfersRequest{}
	if running {
		req.State = skerryv1.StateRunning
	}
	return func(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
		return offered(ctx, c.Transfers.ListTransfers, req, func(res *skerryv1.ListTransfersResponse, add func(string, ...string)) {
			for _, t := range res.Transfers {
				add(t.Id, t.State, "from", t.GetSource().GetRunner(), "to", t.GetTarget().GetRunner())
			}
		})
	}
}

func environmentIDs(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Environments.ListEnvironments, &skerryv1.ListEnvironmentsRequest{}, func(res *skerryv1.ListEnvironmentsResponse, add func(string, ...string)) {
		for _, e := range res.Environments {
			add(e.Id, e.Name, "on", e.Runner)
		}
	})
}

// headIDs are the revisions that environments are at.
func headIDs(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Environments.ListEnvironments, &skerryv1.ListEnvironmentsRequest{}, func(res *skerryv1.ListEnvironmentsResponse, add func(string, ...string)) {
		for _, e := range res.Environments {
			add(e.Head, "head of", e.Name)
		}
	})
}

// revisionIDs are those of the environment that was named before.
func revisionIDs(ctx context.Context, c *client.Client, at completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Environments.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: at.args[0]}, func(res *skerryv1.ListRevisionsResponse, add func(string, ...string)) {
		for _, r := range res.Revisions {
			add(r.Id, r.State, r.Operation)
		}
	})
}

func workloadIDs(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.NPU.ListWorkloads, &skerryv1.ListWorkloadsRequest{}, func(res *skerryv1.ListWorkloadsResponse, add func(string, ...string)) {
		for _, w := range res.Workloads {
			add(w.Id, w.Label)
		}
	})
}

func jobIDs(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.NPU.ListJobs, &skerryv1.ListJobsRequest{}, func(res *skerryv1.ListJobsResponse, add func(string, ...string)) {
		for _, j := range res.Jobs {
			add(j.Id, j.State, j.WorkloadId)
		}
	})
}

func timerIDs(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Timers.ListTimers, &skerryv1.ListTimersRequest{}, func(res *skerryv1.ListTimersResponse, add func(string, ...string)) {
		for _, t := range res.Timers {
			add(t.Id, t.Message)
		}
	})
}

func agentNames(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Agents.ListAgents, &skerryv1.ListAgentsRequest{}, func(res *skerryv1.ListAgentsResponse, add func(string, ...string)) {
		for _, a := range res.Agents {
			add(a.Name)
		}
	})
}

func artifactNames(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Artifacts.ListArtifacts, &skerryv1.ListArtifactsRequest{}, func(res *skerryv1.ListArtifactsResponse, add func(string, ...string)) {
		for _, f := range res.Artifacts {
			add(f.Name, f.Description)
		}
	})
}

func deletionIDs(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Deletions.ListDeletions, &skerryv1.ListDeletionsRequest{}, func(res *skerryv1.ListDeletionsResponse, add func(string, ...string)) {
		for _, d := range res.Deletions {
			add(d.Id, d.Kind, d.Target)
		}
	})
}

func instanceIDs(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Instances.ListInstances, &skerryv1.ListInstancesRequest{}, func(res *skerryv1.ListInstancesResponse, add func(string, ...string)) {
		for _, in := range res.Instances {
			add(in.Id, in.State, in.GetSpec().GetImage())
		}
	})
}

func imageNames(ctx context.Context, c *client.Client, _ completing) ([]cobra.Completion, error) {
	return offered(ctx, c.Images.ListImages, &skerryv1.ListImagesRequest{}, func(res *skerryv1.ListImagesResponse, add func(string, ...string)) {
		for _, m := range instanceio.WithoutCache(res.Images) {
			for _, name := range m.Names {
				add(name, short(m.Id))
			}
		}
	})
}
