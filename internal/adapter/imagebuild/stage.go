package imagebuild

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Stage is an image under construction.
type Stage struct {
	// Config applies to later steps and to the result. Callers set its fields.
	Config *skerryv1.ImageConfig
	// SudoUser is an account with sudo that later steps have, as in an instance's spec.
	SudoUser string

	builder *Builder
	image   *skerryv1.Image // has the files so far
	// missing are working directories that the next snapshot must have.
	missing []directory
}

type directory struct{ Path, User string }

// Clone returns a stage that continues independently.
func (s *Stage) Clone() *Stage {
	return &Stage{Config: proto.CloneOf(s.Config), SudoUser: s.SudoUser, builder: s.builder, image: s.image, missing: slices.Clone(s.missing)}
}

// Architecture returns that of the stage's base image.
func (s *Stage) Architecture() string { return s.image.Architecture }

// SetEnv sets a variable of later steps and of the image.
func (s *Stage) SetEnv(name, value string) { s.Config.Env = WithVariable(s.Config.Env, name, value) }

// WithVariable returns a copy of a list of NAME=VALUE pairs with one of them set.
func WithVariable(env []string, name, value string) []string {
	env = slices.Clone(env)
	if i := slices.IndexFunc(env, func(pair string) bool { return strings.HasPrefix(pair, name+"=") }); i >= 0 {
		env[i] = name + "=" + value
		return env
	}
	return append(env, name+"="+value)
}

// WithVariables is WithVariable for each of the NAME=VALUE pairs.
func WithVariables(env, pairs []string) []string {
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		env = WithVariable(env, name, value)
	}
	return env
}

// Workdir changes the working directory. If it is missing, it is created for the current user.
func (s *Stage) Workdir(dir string) {
	s.Config.Workdir = s.absolute(dir)
	s.missing = append(s.missing, directory{s.Config.Workdir, s.Config.User})
}

func (s *Stage) absolute(name string) string {
	if path.IsAbs(name) {
		return path.Clean(name)
	}
	return path.Join("/", s.Config.Workdir, name)
}

// Commit stores the stage with its configuration, under each of the names.
func (s *Stage) Commit(ctx context.Context, names []string) (*skerryv1.Image, error) {
	if err := s.flush(ctx); err != nil {
		return nil, err
	}
	var first string
	if len(names) > 0 {
		first, names = names[0], names[1:]
	}
	image, err := s.builder.tag(ctx, &skerryv1.TagImageRequest{Image: s.image.Id, Name: first, Config: s.Config})
	if kept := image.GetConfig(); err == nil && (len(kept.GetShell()) < len(s.Config.Shell) || len(kept.GetOnBuild()) < len(s.Config.OnBuild)) {
		s.builder.Report("warning: the image lacks its SHELL and ONBUILD instructions; upgrade the runner to store them")
	}
	if kept := image.GetConfig(); err == nil && (kept.GetStopSignal() != s.Config.StopSignal || !proto.Equal(kept.GetHealthCheck(), s.Config.HealthCheck)) {
		s.builder.Report("warning: the image lacks its STOPSIGNAL and HEALTHCHECK instructions; upgrade the runner to store them")
	}
	for i := 0; err == nil && i < len(names); i++ {
		image, err = s.builder.tag(ctx, &skerryv1.TagImageRequest{Image: image.Id, Name: names[i]})
	}
	return image, err
}

// Cache is Commit with one name, which does not keep the image from being evicted.
func (s *Stage) Cache(ctx context.Context, name string) (*skerryv1.Image, error) {
	if err := s.flush(ctx); err != nil {
		return nil, err
	}
	return s.builder.tag(ctx, &skerryv1.TagImageRequest{Image: s.image.Id, Name: name, Config: s.Config, Cache: true})
}

// Home returns the home directory of the stage's user, or / if that has none.
func (s *Stage) Home(ctx context.Context) (home string, err error) {
	user, _, _ := strings.Cut(cmp.Or(s.Config.User, "root"), ":")
	err = s.builder.inMachine(ctx, &skerryv1.InstanceSpec{Image: s.image.Id, Network: skerryv1.NetworkNone, SudoUser: s.SudoUser}, func(m machine) error {
		fields, err := m.entry(ctx, "/etc/passwd", user)
		if len(fields) > 5 {
			home = fields[5]
		}
		return err
	})
	return path.Join("/", home), err
}

// flush creates the missing directories.
func (s *Stage) flush(ctx context.Context) error {
	if len(s.missing) == 0 {
		return nil
	}
	return s.apply(ctx, step{change: func(context.Context, machine) error { return nil }})
}

// step changes files.
type step struct {
	// inputs has all that the result depends on, besides the files so far.
	inputs any
	// env is set for a command, which also gets the network.
	env     []string
	network string
	mounts  []Mount
	// runner is the one that has its cache mounts, or "".
	runner string
	change func(context.Context, machine) error
}

// cacheVersion is raised when a step with the same inputs gets another result.
const cacheVersion = 2

func cacheName(inputs ...any) string {
	text, _ := json.Marshal(inputs) // they are strings, numbers and lists
	return fmt.Sprintf("%s%.20x", instanceio.CachePrefix, sha256.Sum256(text))
}

// apply advances the stage by a step's cached or new result.
func (s *Stage) apply(ctx context.Context, t step) (err error) {
	b, name := s.builder, cacheName(cacheVersion, s.image.Id, s.missing, s.SudoUser, t.env, t.inputs)
	var image *skerryv1.Image
	if !b.NoCache {
		defer b.Shared.enter(ctx, name)()
		image, err = b.findResult(ctx, name)
	}
	cached := image != nil
	if !cached && err == nil {
		image, cached, err = s.executeAs(ctx, t, name)
	}
	if err != nil {
		return err
	}
	if cached && t.inputs != nil {
		b.Report(Cached)
	}
	if len(t.caches()) > 0 {
		b.caches().add(cacheStep{step: t, name: name, result: image.Id, from: s.Clone(), mayFail: cached})
	}
	s.image, s.missing = image, nil
	return nil
}

// findResult returns the cached result of a step, or nil.
func (b *Builder) findResult(ctx context.Context, name string) (*skerryv1.Image, error) {
	image, err := b.Find(ctx, name)
	if n := len(image.GetIncompleteOn()); n > 0 && n == len(image.GetRunners()) { // its only whole copy was evicted
		return nil, err
	}
	return image, err
}

func (b *Builder) storeResult(ctx context.Context, image *skerryv1.Image, name string) (*skerryv1.Image, error) {
	return b.tag(ctx, &skerryv1.TagImageRequest{Image: image.Id, Name: name, Cache: true})
}

// executeAs runs a step, and caches its result under a name. cached is set if a concurrent build has done that instead.
func (s *Stage) executeAs(ctx context.Context, t step, name string) (image *skerryv1.Image, cached bool, err error) {
	b := s.builder
	if len(t.caches()) > 0 {
		return b.caches().run(ctx, cacheStep{step: t, name: name, from: s})
	}
	if image, err = s.execute(ctx, t); err != nil {
		return nil, false, err
	}
	if b.ExpectsCaches && !b.NoCache {
		image, err = b.storeFirstResult(ctx, image, cacheStep{name: name, from: s})
	} else {
		image, err = b.storeResult(ctx, image, name)
	}
	return image, false, err
}

// execute runs a step and returns its snapshot.
func (s *Stage) execute(ctx context.Context, t step) (_ *skerryv1.Image, err error) {
	b, from := s.builder, s.image
	if t.env != nil && !slices.Equal(t.env, from.GetConfig().GetEnv()) { // a command's own variables have limits that an image's lack
		req := &skerryv1.TagImageRequest{Image: from.Id, Name: cacheName(from.Id, t.env), Config: &skerryv1.ImageConfig{Env: t.env}, Cache: true}
		if from, err = b.tag(ctx, req); err != nil {
			return nil, err
		}
	}
	if t.env == nil {
		t.network = skerryv1.NetworkNone
	}
	spec := &skerryv1.InstanceSpec{Image: from.Id, Network: cmp.Or(t.network, b.Network), SudoUser: s.SudoUser, DockerDefaults: b.DockerDefaults && t.env != nil}
	if t.env != nil {
		spec.Hosts = b.Hosts
	}
	if t.network == "" {
		spec.Group = b.Group
	}
	if len(t.mounts) > 0 {
		return s.snapshotWithMounts(ctx, spec, t)
	}
	return s.snapshot(ctx, spec, t.change)
}

// snapshot changes a new instance, and stores its files.
func (s *Stage) snapshot(ctx context.Context, spec *skerryv1.InstanceSpec, change func(context.Context, machine) error) (snapshot *skerryv1.Image, err error) {
	b := s.builder
	err = b.inMachine(ctx, spec, func(m machine) error {
		if err := m.makeDirectories(ctx, s.missing); err != nil {
			return err
		}
		if err := change(ctx, m); err != nil {
			return err
		}
		res, err := call(ctx, b, b.instances().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: m.Instance, Config: s.Config})
		if err == nil {
			snapshot = res.Msg.Image
		}
		return err
	})
	return snapshot, err
}
