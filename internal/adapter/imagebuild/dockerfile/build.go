package dockerfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"

	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/api/platform"
)

// Options are the inputs of a build besides the Dockerfile.
type Options struct {
	Context *Context
	Named   NamedContexts
	// Args replace the defaults of ARG instructions.
	Args map[string]string
	// Secrets has the values of secret mounts by id.
	Secrets map[string][]byte
	// Target names the stage to build. Empty is the last one.
	Target string
	// Platform applies to each FROM without --platform.
	Platform string
	// Step, unless it is nil, gets each instruction in place of the builder's Report.
	Step func(text string)
}

// build is one run of File.Build.
type build struct {
	*File
	Options
	builder *imagebuild.Builder
	globals []string // NAME=VALUE
	built   map[int]*stage
	// architecture is that of Platform.
	architecture string
	// declared are the names of the stages' arguments.
	declared []string
}

// Build runs the stages that the target needs, and reports each instruction to the builder.
// The caller commits the result.
func (f *File) Build(ctx context.Context, builder *imagebuild.Builder, o Options) (*imagebuild.Stage, error) {
	b, target := &build{File: f, Options: o, builder: builder, built: map[int]*stage{}}, len(f.stages)-1
	if o.Target != "" {
		if target = lastNamed(f.stages, o.Target); target < 0 {
			return nil, fmt.Errorf("%s has no stage named %q", f.name, o.Target)
		}
	}
	for _, s := range f.stages {
		b.expect(s.Commands)
	}
	var err error
	if b.architecture, err = platform.Parse("platform", o.Platform); err != nil {
		return nil, err
	}
	if err := b.setGlobals(ctx); err != nil {
		return nil, err
	}
	defer b.reportUndeclared()
	defer builder.ReleaseCaches(ctx)
	s, err := b.stage(ctx, target)
	if err != nil {
		return nil, err
	}
	return s.Stage, nil
}

// expect notes what the build must know of some instructions before it runs the first.
func (b *build) expect(commands []instructions.Command) {
	b.declared = append(b.declared, argNames(commands)...)
	if slices.ContainsFunc(commands, hasCacheMount) {
		b.builder.ExpectsCaches = true
	}
}

// lastNamed returns the index of the last stage with a name, or -1.
func lastNamed(stages []instructions.Stage, name string) int {
	for i, s := range slices.Backward(stages) {
		if strings.EqualFold(s.Name, name) {
			return i
		}
	}
	return -1
}

// stage builds a stage once, after the earlier stages that it copies from.
func (b *build) stage(ctx context.Context, index int) (*stage, error) {
	if s := b.built[index]; s != nil {
		return s, nil
	}
	def := &b.stages[index]
	if _, replaced := b.Named[contextKey(def.Name)]; replaced && def.Name != "" {
		from, err := b.from(ctx, def.Name, b.architecture)
		if err != nil {
			return nil, b.at(located(def.Location), err)
		}
		b.built[index] = &stage{Stage: from, build: b, index: index}
		return b.built[index], nil
	}
	for _, c := range def.Commands {
		for _, name := range sourcesOf(c) {
			if b.directory(name) != nil {
				continue
			}
			if _, err := b.earlier(ctx, index, name); err != nil {
				return nil, b.at(c, err)
			}
		}
	}
	s, err := b.begin(ctx, index)
	if err != nil {
		return nil, b.at(located(def.Location), err)
	}
	for _, c := range def.Commands {
		b.announce(c, fmt.Sprint(c))
		if err := s.apply(ctx, c); err != nil {
			return nil, b.at(c, err)
		}
	}
	b.built[index] = s
	return s, nil
}

// earlier builds the stage that name refers to. It returns nil for the name of an image.
func (b *build) earlier(ctx context.Context, index int, name string) (*stage, error) {
	other, err := strconv.Atoi(name)
	if err != nil {
		if other = lastNamed(b.stages, name); other < 0 {
			return nil, nil //nolint:nilnil // it is an image
		}
	}
	if other < 0 || other >= index {
		return nil, fmt.Errorf("%s is not an earlier stage", name)
	}
	return b.stage(ctx, other)
}

func (b *build) begin(ctx context.Context, index int) (*stage, error) {
	def, expand := &b.stages[index], b.expander(b.globals, false)
	name, err1 := expand(def.BaseName)
	flag, err2 := expand(def.Platform)
	architecture, err3 := platform.Parse("--platform", flag)
	if err := cmp.Or(err1, err2, err3); err != nil || name == "" {
		return nil, cmp.Or(err, errors.New("the image's name is empty; declare its ARG before the first FROM"))
	}
	s := &stage{build: b, index: index}
	if other := lastNamed(b.stages[:index], name); other >= 0 {
		parent, err := b.stage(ctx, other)
		if err != nil {
			return nil, err
		}
		s.Stage, s.env = parent.Clone(), parent.env
	}
	if b.announce(located(def.Location), def.SourceCode); s.Stage == nil {
		architecture = cmp.Or(architecture, b.architecture)
		if s.Stage, err1 = b.from(ctx, name, architecture); err1 != nil {
			return nil, err1
		}
	}
	if architecture != "" && architecture != s.Architecture() {
		return nil, fmt.Errorf("the image is for linux/%s, not linux/%s; use an image for that platform", s.Architecture(), architecture)
	}
	if err := b.predefine(ctx); err != nil {
		return nil, err
	}
	s.env = imagebuild.WithVariables(s.env, s.Config.Env)
	return s, s.runTriggers(ctx, located(def.Location))
}
