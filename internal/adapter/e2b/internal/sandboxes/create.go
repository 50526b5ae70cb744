package sandboxes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"path"
	"strconv"
	"strings"

	"skerry.internal/internal/adapter/e2b/internal/access"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/e2b/internal/templates"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	defaultTimeout = 300
	// Templates that the SDKs name by default.
	baseTemplate, interpreterTemplate = "base", "code-interpreter-v1"
)

type volumeMount struct {
	Name string `json:"name"`
	Path string `json:"path"`
}

type createRequest struct {
	TemplateID      string  `json:"templateID"`
	Timeout         *uint32 `json:"timeout"`
	CPUCount        uint32  `json:"cpuCount"`
	MemoryMB        uint32  `json:"memoryMB"`
	AutoPause       bool    `json:"autoPause"`
	AutoPauseMemory *bool   `json:"autoPauseMemory"`
	AutoResume      struct {
		Enabled bool `json:"enabled"`
	} `json:"autoResume"`
	PausedRetention *uint32 `json:"pausedRetentionSeconds"`
	// Secure has no effect, because every sandbox needs its token.
	Secure       bool              `json:"secure"`
	Internet     *bool             `json:"allow_internet_access"`
	Network      network           `json:"network"`
	Metadata     map[string]string `json:"metadata"`
	EnvVars      map[string]string `json:"envVars"`
	VolumeMounts []volumeMount     `json:"volumeMounts"`
	IAM          json.RawMessage   `json:"iam"`
	// MCP is for the SDK, which starts the template's mcp-gateway itself and reports a missing one.
	MCP json.RawMessage `json:"mcp"`
}

// seconds returns a timeout for the API, where 0 would mean the default.
func seconds(timeout *uint32) uint32 {
	if timeout == nil {
		return defaultTimeout
	}
	return max(*timeout, 1)
}

func (s *Service) create(w http.ResponseWriter, r *http.Request) error {
	var req createRequest
	if err := protocol.Decode(r, &req); err != nil {
		return err
	}
	ctx, name := r.Context(), cmp.Or(req.TemplateID, baseTemplate)
	deadline := s.readyDeadline(req.Metadata)
	t, err := s.template(ctx, name)
	if image := req.Metadata[s.cfg.ImageMetadataKey]; err == nil && image != "" {
		t.Image = image
	}
	if err != nil {
		if fault := instanceio.FaultOfStart(instanceio.PatienceOf(ctx).Outage()); fault != nil {
			key, _ := key(r)
			s.monitor.Faults.ReportStart(ctx, key, s.labels(req.Metadata, name), fault)
		}
		return err
	}
	start, err := s.startRequest(ctx, req, t)
	if err != nil {
		return err
	}
	start.Spec.Labels = s.labels(start.Spec.Labels, name)
	in, err := s.start(r, start)
	if err != nil {
		return explainStart(err, t, name)
	}
	session, err := s.boot(ctx, in, t, deadline, true)
	if errors.Is(err, errReplace) {
		if in, err = s.start(r, start); err != nil {
			return explainStart(err, t, name)
		}
		session, err = s.boot(ctx, in, t, deadline, false)
	}
	if err != nil {
		return err
	}
	protocol.Respond(w, http.StatusCreated, session)
	return nil
}

// labels adds those by which the history names a sandbox. The template's gives way to the caller's metadata.
func (s *Service) labels(given map[string]string, template string) map[string]string {
	all := instanceio.FitLabels(given, nil)
	maps.Copy(all, instanceio.RunLabels(s.cfg.Run))
	return instanceio.FitLabels(all, map[string]string{ending.LabelImage: template})
}

// template prefers the agent's own to the operator's. Any other name is that of an image.
func (s *Service) template(ctx context.Context, name string) (protocol.Template, error) {
	built, err := templates.Resolve(ctx, s.api, name)
	t, configured := s.cfg.Templates[strings.TrimSuffix(name, ":default")]
	switch {
	case err != nil:
	case built != nil:
		t = *built
	case !configured && name == interpreterTemplate:
		t = s.cfg.Templates[baseTemplate]
	case !configured && name != baseTemplate:
		t.Image = name
	}
	t.ID = cmp.Or(t.ID, name)
	return t, err
}

func (s *Service) startRequest(ctx context.Context, req createRequest, t protocol.Template) (*skerryv1.StartInstanceRequest, error) {
	spec := &skerryv1.InstanceSpec{Image: t.Image, EnvironmentId: t.Environment, Network: s.cfg.Network, LeaseNpu: s.cfg.LeaseNPU, Env: req.EnvVars, TimeoutS: seconds(req.Timeout),
		Cpus: cmp.Or(float64(req.CPUCount), t.CPUs), Memory: t.Memory, SudoUser: protocol.DefaultUser, User: t.User, Workdir: t.Workdir, OnTimeout: skerryv1.OnTimeoutDelete,
		Labels: map[string]string{access.LabelKind: access.KindSandbox, access.LabelTemplate: t.ID, access.LabelOwner: s.tokens.Owner(ctx)}}
	if t.Workdir == "" {
		spec.Labels[access.LabelHome] = "true"
	}
	if t.Image != "" && (t.User == "" || t.User == protocol.DefaultUser) {
		spec.User, spec.Workdir = protocol.DefaultUser, cmp.Or(t.Workdir, "/home/"+protocol.DefaultUser)
	}
	if t.Env != nil {
		maps.Copy(t.Env, req.EnvVars)
		spec.Env = t.Env
	}
	delete(spec.Env, "E2B_TEMPLATE_ID") // a snapshot has that of its sandbox
	spec.Env = protocol.WithVariable(spec.Env, "E2B_SANDBOX", "true")
	spec.Env = protocol.WithVariable(spec.Env, "E2B_TEMPLATE_ID", t.ID)
	if req.MemoryMB > 0 {
		spec.Memory = fmt.Sprintf("%dM", req.MemoryMB)
	}
	for _, m := range req.VolumeMounts {
		if spec.Volumes = append(spec.Volumes, m.Name); path.Clean(m.Path) != "/data/"+m.Name {
			return nil, protocol.Unsupported("a path of your choice in volumeMounts", fmt.Sprintf("mount the volume at /data/%.64s", m.Name))
		}
	}
	spec.HostPorts = s.Host.Ports()
	start := &skerryv1.StartInstanceRequest{Spec: spec, Runner: s.cfg.Runner}
	return start, cmp.Or(req.applyLifecycle(spec), req.Network.apply(spec, req.Internet, s.cfg.PublicPreviews), applyMetadata(start, req.Metadata))
}

func (req createRequest) applyLifecycle(spec *skerryv1.InstanceSpec) error {
	switch {
	case len(req.IAM) > 0 && string(req.IAM) != "null":
		return protocol.Unsupported("iam", "ask the operator to add the credential to the network policy")
	case req.PausedRetention != nil:
		return protocol.Unsupported("pausedRetentionSeconds", "leave it out; the runner's max_timeout and instances.keep_stopped apply")
	case req.AutoResume.Enabled:
		spec.Labels[access.LabelAutoResume] = "true"
	}
	if req.AutoPause {
		if spec.Labels[access.LabelAutoPause], spec.OnTimeout = "true", skerryv1.OnTimeoutPause; isFalse(req.AutoPauseMemory) {
			spec.OnTimeout = skerryv1.OnTimeoutStop
		}
	}
	return nil
}

// applyMetadata stores the metadata as labels, and obeys the keys that ask for what E2B has no field for.
func applyMetadata(start *skerryv1.StartInstanceRequest, metadata map[string]string) error {
	for key, value := range metadata {
		switch key {
		case access.LabelNPU, instanceio.LabelLeaseNPU:
			field := &start.Npu
			if key == instanceio.LabelLeaseNPU {
				field = &start.Spec.LeaseNpu
			}
			n, err := strconv.ParseUint(value, 10, 32)
			if *field = uint32(n); err != nil {
				return badParameter("metadata."+key, "use a number of chips, such as 1")
			}
		case labelReadyWait, labelCapacityWait:
			if _, err := strconv.ParseUint(value, 10, 16); err != nil {
				return badParameter("metadata."+key, "use a number of seconds, such as 600")
			}
		case access.LabelNPUKind:
		case "skerry.runner":
			start.Runner = value
		case "skerry.selector":
			start.RunnerSelector = strings.Split(value, ";")
		case "skerry.network":
			start.Spec.Network = value
		case "skerry.environment":
			start.Spec.EnvironmentId = value
		default:
			if ownLabel(key) || strings.HasPrefix(key, "skerry.") {
				return protocol.Errorf(http.StatusBadRequest, "metadata: the key %.130q is reserved; rename it, or use skerry.npu, skerry.npu_kind, skerry.lease_npu, skerry.runner, skerry.selector, skerry.ready_wait, skerry.capacity_wait, skerry.network or skerry.environment", key)
			}
		}
	}
	if start.Spec.LeaseNpu > 0 {
		start.Spec.NpuKind = metadata[access.LabelNPUKind]
	}
	maps.Copy(start.Spec.Labels, metadata)
	return nil
}
