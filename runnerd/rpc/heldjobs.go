package rpc

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"os"
	"path"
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
	out := &skerryv1.ReadJobConfigResponse{Inputs: map[string]bool{}}
	inputs := req.Msg.GetOptionalInputs()
	if work := s.jobs.manifestOf(req.Msg.GetWorkloadId()); work != nil { // the runner's last report may be outdated
		out.HasWorkload = true
		inputs = append(inputs, optionalInputs(work)...)
	}
	for _, input := range inputs {
		// After any other error, the start looks again and reports it.
		if _, err := root.Stat(input); err == nil || errors.Is(err, fs.ErrNotExist) {
			out.Inputs[input] = err == nil
		}
	}
	if name, _ := wspath.CutRoot(req.Msg.GetConfigPath()); name != "" {
		out.Config, err = manifest.ReadConfig(root, name)
	}
	return answer(out, configProblem(err))
}

// manifestOf returns nil if the runner has no such workload.
func (s npuCalls) manifestOf(id string) *manifest.Workload {
	if s.workloads == nil {
		return nil
	}
	return s.workloads.Catalogue().Workload(id)
}

// optionalInputs returns the paths whose existence decides a job's arguments and variables.
func optionalInputs(w *manifest.Workload) (paths []string) {
	for _, in := range w.Inputs {
		if in.Optional && in.From == "" {
			paths = append(paths, path.Clean(in.Path))
		}
	}
	return paths
}

// withoutAbsentInputs returns a copy of a workload that lacks the optional inputs which did not exist when its job was accepted.
func withoutAbsentInputs(w manifest.Workload, existed map[string]bool) *manifest.Workload {
	w.Inputs = slices.DeleteFunc(slices.Clone(w.Inputs), func(in manifest.Input) bool {
		there, known := existed[path.Clean(in.Path)]
		return in.Optional && in.From == "" && known && !there
	})
	return &w
}

// restoreInputs gives a job the optional inputs that existed when it was accepted, even if they have gone.
func restoreInputs(w *manifest.Workload, existed map[string]bool, inputs map[string]string) {
	for _, in := range w.Inputs {
		if name := path.Clean(in.Path); in.From == "" && existed[name] {
			inputs[in.Name] = name
		}
	}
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

// manifestDigest covers what decides a job's result.
func manifestDigest(w manifest.Workload) string {
	w.Label, w.Description, w.Source = "", "", ""
	w.Assets = slices.Clone(w.Assets)
	for i, asset := range w.Assets {
		if asset.SHA256 != "" && asset.Host != "" { // runners may keep it at different paths
			w.Assets[i].Host = "pinned"
		}
	}
	data, _ := json.Marshal(w) // it has only plain values, and a schema that was parsed
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

// programDigest covers what all ranks of a job must share. Their variables and assets may depend on the host.
func programDigest(w *manifest.Workload) string {
	return manifestDigest(manifest.Workload{Argv: w.Argv, Files: w.Files})
}

// checkManifest refuses a job whose workload is not the one that it was accepted with.
func checkManifest(ctx context.Context, work *manifest.Workload, accepted *skerryv1.HeldRequest) error {
	want, isRank := accepted.GetManifestDigest(), joinerOf(ctx) != nil
	if want == "" {
		return nil
	}
	if isRank && want != programDigest(work) {
		return unsupported("workloadId", "the workload "+work.ID+" has other arguments or files than rank 0 was accepted with",
			"ask an admin to give the runners the same manifest, and submit the job again")
	}
	if !isRank && want != manifestDigest(*work) {
		return unsupported("workloadId", "an admin changed the workload "+work.ID+" while the job waited", "submit the job again to run the new one")
	}
	return nil
}

// rankRequestKey is the context's key for what the other ranks of a job get besides its request.
type rankRequestKey struct{}

// withRankRequest records what a job has resolved, in case it is a rank 0.
func withRankRequest(ctx context.Context, work *manifest.Workload, config *manifest.Config) context.Context {
	ranks := &skerryv1.HeldRequest{JobConfig: config.Data, ManifestDigest: programDigest(work), JobInputs: map[string]bool{}}
	for _, in := range work.Inputs {
		if in.Optional && in.From == "" {
			ranks.JobInputs[path.Clean(in.Path)] = config.Inputs[in.Name] != ""
		}
	}
	return context.WithValue(ctx, rankRequestKey{}, ranks)
}
