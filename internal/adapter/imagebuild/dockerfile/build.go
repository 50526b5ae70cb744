package dockerfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/shell"

	"skerry.internal/internal/adapter/imagebuild"
)

// Options are the inputs of a build besides the Dockerfile.
type Options struct {
	Context *Context
	// Args replace the defaults of ARG instructions.
	Args map[string]string
	// Target names the stage to build. Empty is the last one.
	Target string
}

// build is one run of File.Build.
type build struct {
	*File
	Options
	builder *imagebuild.Builder
	globals []string // NAME=VALUE
	built   map[int]*stage
}

// Build runs the stages that the target needs, and reports each instruction to the builder.
// The caller commits the result.
func (f *File) Build(ctx context.Context, builder *imagebuild.Builder, o Options) (*imagebuild.Stage, error) {
	b, target := &build{File: f, Options: o, builder: builder, built: map[int]*stage{}}, len(f.stages)-1
	if o.Target != "" {
		if target, _ = instructions.HasStage(f.stages, o.Target); target < 0 {
			return nil, fmt.Errorf("%s has no stage named %q", f.name, o.Target)
		}
	}
	declared := f.declaredArgs()
	for _, name := range slices.Sorted(maps.Keys(o.Args)) {
		if !slices.Contains(declared, name) {
			builder.Report("warning: no ARG instruction declares " + name)
		}
	}
	if err := b.setGlobals(ctx, declared); err != nil {
		return nil, err
	}
	s, err := b.stage(ctx, target)
	if err != nil {
		return nil, err
	}
	return s.Stage, nil
}

func (f *File) declaredArgs() (names []string) {
	all := slices.Clone(f.globals)
	for _, s := range f.stages {
		for _, c := range s.Commands {
			if arg, ok := c.(*instructions.ArgCommand); ok {
				all = append(all, arg)
			}
		}
	}
	for _, c := range all {
		for _, arg := range c.Args {
			names = append(names, arg.Key)
		}
	}
	return names
}

// setGlobals sets the arguments of FROM instructions. It asks for the architecture only if it may be used.
func (b *build) setGlobals(ctx context.Context, declared []string) (err error) {
	text := strings.Join(declared, " ")
	for _, s := range b.stages {
		text += s.SourceCode
	}
	for _, c := range b.File.globals {
		text += c.String()
	}
	if strings.Contains(text, "TARGET") || strings.Contains(text, "BUILD") {
		arch, err := b.builder.Architecture(ctx)
		if err != nil {
			return err
		}
		for _, side := range []string{"TARGET", "BUILD"} {
			b.globals = append(b.globals, side+"OS=linux", side+"ARCH="+arch, side+"PLATFORM=linux/"+arch, side+"VARIANT=")
		}
	}
	for _, c := range b.File.globals {
		if b.globals, err = b.declare(c, b.globals, func(args []string) []string { return args }); err != nil {
			return lineError(b.name, c.Location(), err)
		}
	}
	return nil
}

// declare returns args with those of an instruction. visible returns the variables that a default may use.
func (b *build) declare(c *instructions.ArgCommand, args []string, visible func(args []string) []string) (_ []string, err error) {
	for _, arg := range c.Args {
		value, set := b.Args[arg.Key]
		if !set && arg.Value == nil {
			value, set = shell.EnvsFromSlice(b.globals).Get(arg.Key)
		} else if !set {
			if value, err = b.expander(visible(args), false)(*arg.Value); err != nil {
				return nil, err
			}
			set = true
		}
		if set {
			args = imagebuild.WithVariable(args, arg.Key, value)
		}
	}
	return args, nil
}

// expander substitutes variables. raw keeps quotes, as a heredoc does.
func (b *build) expander(env []string, raw bool) instructions.SingleWordExpander {
	lex := shell.NewLex(b.escape)
	lex.SkipProcessQuotes = raw
	return func(word string) (string, error) { return imagebuild.Expand(lex, word, env) }
}

// stage builds a stage once, after the earlier stages that it copies from.
func (b *build) stage(ctx context.Context, index int) (*stage, error) {
	if s := b.built[index]; s != nil {
		return s, nil
	}
	def := &b.stages[index]
	for _, c := range def.Commands {
		if c, ok := c.(*instructions.CopyCommand); ok && c.From != "" {
			if _, err := b.earlier(ctx, index, c.From); err != nil {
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
		if other, _ = instructions.HasStage(b.stages, name); other < 0 {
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
	platform, err2 := expand(def.Platform)
	if err := cmp.Or(err1, err2); err != nil || name == "" {
		return nil, cmp.Or(err, errors.New("the image's name is empty; declare its ARG before the first FROM"))
	}
	s := &stage{build: b, index: index, shell: []string{"/bin/sh", "-c"}}
	if other, ok := instructions.HasStage(b.stages[:index], name); ok {
		parent, err := b.stage(ctx, other)
		if err != nil {
			return nil, err
		}
		s.Stage, s.shell, s.args = parent.Clone(), parent.shell, parent.args
	}
	if b.announce(located(def.Location), def.SourceCode); s.Stage == nil {
		if s.Stage, err1 = b.builder.From(ctx, name); err1 != nil {
			return nil, err1
		}
	}
	platform = strings.NewReplacer("x86_64", "amd64", "aarch64", "arm64").Replace(platform)
	if platform != "" && !strings.HasPrefix(strings.TrimPrefix(platform, "linux/")+"/", s.Architecture()+"/") {
		return nil, fmt.Errorf("the image is for linux/%s, not %s; build on a runner of that architecture", s.Architecture(), platform)
	}
	return s, nil
}
