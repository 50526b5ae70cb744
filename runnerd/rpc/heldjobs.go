package rpc

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"net/http"
	"os"
	"slices"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/wspath"
	"skerry.internal/npu/manifest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// heldJobs is HeldJobService.
type heldJobs struct{ jobs npuCalls }

// ReadJobConfig implements HeldJobService.
func (s heldJobs) ReadJobConfig(ctx context.Context, req *connect.Request[skerryv1.ReadJobConfigRequest]) (*connect.Response[skerryv1.ReadJobConfigResponse], error) {
	w, err := workspaceOf(ctx, s.jobs.workspaces, req.Header())
	if err != nil {
		return nil, err
	}
	root, err := os.OpenRoot(w.Tree())
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	name, _ := wspath.CutRoot(req.Msg.GetConfigPath())
	data, err := manifest.ReadConfig(root, name)
	return answer(&skerryv1.ReadJobConfigResponse{Config: data}, configProblem(err))
}

// SubmitHeldJob implements HeldJobService.
func (s heldJobs) SubmitHeldJob(ctx context.Context, req *connect.Request[skerryv1.SubmitHeldJobRequest]) (*connect.Response[skerryv1.SubmitHeldJobResponse], error) {
	return answer(&skerryv1.SubmitHeldJobResponse{}, s.jobs.submitAccepted(ctx, req.Header(), req.Msg.GetRequest()))
}

// submitAccepted submits a job that its home, or the runner of its rank 0, has accepted.
func (s npuCalls) submitAccepted(ctx context.Context, h http.Header, accepted *skerryv1.HeldRequest) error {
	if accepted.GetJob() == nil {
		return problem.Invalid("request", "call through a coordinator", "is not a job")
	}
	_, err := s.submitJob(ctx, requestWith(h, accepted.GetJob()), accepted)
	return err
}

// manifestDigest covers what decides a job's result. Where its assets are is compared between runners separately.
func manifestDigest(w manifest.Workload) string {
	w.Label, w.Description, w.Source = "", "", ""
	w.Assets = slices.Clone(w.Assets)
	for i := range w.Assets {
		w.Assets[i].Host = ""
	}
	data, _ := json.Marshal(w) // it has only plain values, and a schema that was parsed
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// checkManifest refuses a job whose workload is no longer the one that it was accepted with.
func checkManifest(work *manifest.Workload, accepted *skerryv1.HeldRequest) error {
	if want := accepted.GetManifestDigest(); want == "" || want == manifestDigest(*work) {
		return nil
	}
	return unsupported("workloadId", "an admin changed the workload "+work.ID+" while the job waited", "submit the job again to run the new one")
}
