package recipes

import (
	"context"

	"skerry.internal/coordinator/internal/exec/routing"
	"skerry.internal/proto/link"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

// replayClient returns a client of the fork's runner, and tells that runner where to get original, a recipe or version.
func (r *Reruns) replayClient(ctx context.Context, to routing.Target, original *raftlogv1.ArtifactVersion, snapshot string) (rpc.ReplayControlServiceClient, *skerryv1.RerunFork, error) {
	if !to.Link.KnowsChains() {
		return nil, nil, routing.TooOld(to.Link, "runner", "comparing steps and directories")
	}
	source, err := r.recipes.Source(ctx, original, to.Link.Name)
	fork := &skerryv1.RerunFork{Agent: to.Workspace.GetAgent(), Workspace: to.Workspace.GetId(), Epoch: to.Workspace.GetEpoch(),
		Tree: original.GetTree(), Source: source, Snapshot: snapshot}
	return rpc.NewReplayControlServiceClient(to.Link.Conn, link.BaseURL, wire.ClientOptions()...), fork, err
}

func (r *Reruns) replayChange(ctx context.Context, id string, recipe *raftlogv1.ArtifactVersion, snapshot string, req *skerryv1.ReplayChangeRequest) (*skerryv1.ReplayChangeResponse, error) {
	ctx, done, err := r.asChild(ctx, id, true)
	if err != nil {
		return nil, err
	}
	defer done()
	if refusal := r.checkQuota(ctx, rpc.FileServiceWriteFileProcedure, &skerryv1.WriteFileRequest{}); refusal != nil {
		return nil, refusal
	}
	to, err := r.executions.Router.RouteWrite(ctx, nil, req)
	if err != nil {
		return nil, err
	}
	client, fork, err := r.replayClient(ctx, to, recipe, snapshot)
	if err != nil {
		return nil, err
	}
	req.Fork = fork
	res, err := routing.Forward(ctx, to, req, client.ReplayChange, routing.Repeatable)
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// compare compares a snapshot of the fork with original.
func (r *Reruns) compare(ctx context.Context, id string, original *raftlogv1.ArtifactVersion, snapshot string, req *skerryv1.CompareRerunRequest) (*skerryv1.CompareRerunResponse, error) {
	ctx, done, err := r.asChild(ctx, id, false)
	if err != nil {
		return nil, err
	}
	defer done()
	to, err := r.executions.Router.RouteSelector(ctx, nil)
	if err != nil {
		return nil, err
	}
	client, fork, err := r.replayClient(ctx, to, original, snapshot)
	if err != nil {
		return nil, err
	}
	req.Fork = fork
	res, err := routing.Forward(ctx, to, req, client.CompareRerun, routing.Reads)
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

// compareResult sets the digest of the result in a snapshot of the fork, and how it differs from the version.
func (r *Reruns) compareResult(ctx context.Context, want *raftlogv1.Rerun, snapshot string, out *skerryv1.Rerun) (err error) {
	version := r.store.Read().ArtifactVersion(want.GetVersionId())
	directory := version.GetPreview() == skerryv1.PreviewDirectory
	if !directory {
		out.Digest, err = r.digest(ctx, out.GetId(), want.GetPath(), snapshot)
		if err != nil || version == nil || out.GetDigest() == "" || out.GetDigest() == want.GetDigest() {
			return err
		}
	}
	res, err := r.compare(ctx, out.GetId(), version, snapshot, &skerryv1.CompareRerunRequest{Path: want.GetPath(), Describe: true})
	out.Differences = res.GetDifferences()
	if !directory { // the outcome is known without the differences
		return nil
	}
	out.Digest = res.GetDigest()
	if res.GetSame() {
		out.Digest = want.GetDigest()
	}
	return err
}
