package templates

import (
	"cmp"
	"context"
	"crypto/rand"
	"maps"
	"net/http"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/google/uuid"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/adapter/e2b/internal/access"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/format/units"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

type snapshotInfo struct {
	ID    string   `json:"snapshotID"`
	Names []string `json:"names"`
}

// snapshot stores a sandbox's files as a template.
func (s *server) snapshot(w http.ResponseWriter, r *http.Request) error {
	var req struct {
		Name   string `json:"name"`
		Memory bool   `json:"memory"`
	}
	err := protocol.Decode(r, &req)
	n, tags, badName := parseTarget(cmp.Or(req.Name, "snapshot-"+rand.Text()), nil)
	if err = cmp.Or(err, badName); err != nil {
		return err
	}
	if req.Memory {
		return protocol.Unsupported("a snapshot of memory", "take a snapshot of the files only")
	}
	ctx, instances := r.Context(), skerryv1connect.NewInstanceServiceClient(s.api.Connection())
	in, err := instances.GetInstance(ctx, connect.NewRequest(&skerryv1.GetInstanceRequest{InstanceId: protocol.InstanceID(r.PathValue("sandbox"))}))
	if err != nil {
		return err
	}
	build := uuid.NewString()
	config, err := s.configOf(ctx, in.Msg.Instance, build)
	if err != nil {
		return err
	}
	res, err := instances.SnapshotInstance(ctx, connect.NewRequest(&skerryv1.SnapshotInstanceRequest{InstanceId: in.Msg.Instance.Id, Name: n.image(tags[0]), Config: config}))
	if err != nil {
		return err
	}
	if _, err := s.images().TagImage(ctx, connect.NewRequest(&skerryv1.TagImageRequest{Image: res.Msg.Image.GetId(), Name: n.image(build), Cache: true})); err != nil {
		return err
	}
	id := string(n) + ":" + tags[0]
	protocol.Respond(w, http.StatusCreated, snapshotInfo{id, []string{id}})
	return nil
}

// configOf returns the configuration that makes a snapshot start like its sandbox.
func (s *server) configOf(ctx context.Context, in *skerryv1.Instance, build string) (*skerryv1.ImageConfig, error) {
	var parent *skerryv1.Image
	if in.ImageId != "" {
		var err error
		if parent, err = (&imagebuild.Builder{API: s.api}).Find(ctx, in.ImageId); err != nil {
			return nil, err
		}
	}
	config, own := proto.CloneOf(cmp.Or(parent.GetConfig(), &skerryv1.ImageConfig{})), label[settings](parent, settingsLabel)
	config.User, config.Workdir = in.Spec.GetUser(), in.Spec.GetWorkdir()
	if in.Spec.GetLabels()[access.LabelHome] != "" {
		config.Workdir = ""
	}
	for _, key := range slices.Sorted(maps.Keys(in.Spec.GetEnv())) {
		config.Env = imagebuild.WithVariable(config.Env, key, in.Spec.Env[key])
	}
	if t := s.configured(in.Spec.GetLabels()[access.LabelTemplate]); t != nil && own.Build == "" {
		own.Start, own.Ready = t.Start, t.Ready
	}
	memory, _ := units.ParseSize(in.Spec.GetMemory()) // it is valid or empty
	own.CPUs, own.MemoryMB, own.Environment = in.Spec.GetCpus(), uint64(memory>>20), in.Spec.GetEnvironmentId()
	own.Build, own.Created, own.Sandbox = build, time.Now().UTC(), protocol.SandboxID(in.Id)
	setLabel(config, settingsLabel, own)
	return config, nil
}

func (s *server) listSnapshots(w http.ResponseWriter, r *http.Request) error {
	prefix, sandbox, only := namespace, r.URL.Query().Get("sandboxID"), ""
	if text := r.URL.Query().Get("name"); text != "" {
		n, tag, err := parseName("name", text)
		if err != nil {
			return err
		}
		if prefix = n.tagged(); tag != "" {
			only = n.image(tag)
		}
	}
	images, err := s.list(r.Context(), prefix)
	if err != nil {
		return err
	}
	var all []snapshotInfo
	for _, image := range images {
		of := storedOf(image).Sandbox
		if of != "" && (sandbox == "" || protocol.SandboxID(sandbox) == of) && (only == "" || slices.Contains(image.Names, only)) {
			names := suffixes(image, namespace)
			all = append(all, snapshotInfo{names[0], names})
		}
	}
	return respondPage(w, r, all)
}
