package dockerfile

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/shell"

	"skerry.internal/internal/adapter/imagebuild"
)

func argNames(commands []instructions.Command) (names []string) {
	for _, c := range commands {
		if c, ok := c.(*instructions.ArgCommand); ok {
			for _, arg := range c.Args {
				names = append(names, arg.Key)
			}
		}
	}
	return names
}

// reportUndeclared runs after the build, because a base image's ONBUILD can declare an argument.
func (b *build) reportUndeclared() {
	globals := shell.EnvsFromSlice(b.globals).Keys()
	for _, name := range slices.Sorted(maps.Keys(b.Args)) {
		if !slices.Contains(b.declared, name) && !slices.Contains(globals, name) {
			b.builder.Report("warning: no ARG instruction declares " + name)
		}
	}
}

// setGlobals sets the arguments of FROM instructions. It asks for the architecture only if they may use it.
func (b *build) setGlobals(ctx context.Context) (err error) {
	var text string
	for _, s := range b.stages {
		text += s.SourceCode
	}
	for _, c := range b.File.globals {
		text += c.String()
	}
	if strings.Contains(text, "TARGET") || strings.Contains(text, "BUILD") {
		if err := b.predefine(ctx); err != nil {
			return err
		}
	}
	for _, c := range b.File.globals {
		if b.globals, err = b.declare(c, b.globals); err != nil {
			return lineError(b.name, c.Location(), err)
		}
	}
	return nil
}

// predefine adds those of BuildKit's own arguments that are not set yet.
func (b *build) predefine(ctx context.Context) error {
	arch, err := b.builder.Architecture(ctx)
	if err != nil {
		return err
	}
	native, err := b.builder.NativeArchitecture(ctx)
	if err != nil {
		return err
	}
	pairs := []string{"TARGETSTAGE=" + cmp.Or(b.Target, b.stages[len(b.stages)-1].Name, "default")}
	for _, each := range [][2]string{{"TARGET", cmp.Or(b.architecture, arch)}, {"BUILD", native}} {
		side, arch := each[0], each[1]
		pairs = append(pairs, side+"OS=linux", side+"OSVERSION=", side+"ARCH="+arch, side+"PLATFORM=linux/"+arch, side+"VARIANT=")
	}
	for i, pair := range pairs {
		name, _, _ := strings.Cut(pair, "=")
		if value, given := b.Args[name]; given {
			pairs[i] = name + "=" + value
		}
	}
	b.globals = imagebuild.WithVariables(pairs, b.globals)
	return nil
}

// declare returns env with the arguments of an instruction.
func (b *build) declare(c *instructions.ArgCommand, env []string) (_ []string, err error) {
	for _, arg := range c.Args {
		value, set := b.Args[arg.Key]
		if !set && arg.Value == nil {
			value, set = shell.EnvsFromSlice(b.globals).Get(arg.Key)
		} else if !set {
			if value, err = b.expander(env, false)(*arg.Value); err != nil {
				return nil, err
			}
			set = true
		}
		if set {
			env = imagebuild.WithVariable(env, arg.Key, value)
		}
	}
	return env, nil
}

// expander substitutes variables. A heredoc keeps its quotes, and ignores the escape directive.
func (b *build) expander(env []string, heredoc bool) instructions.SingleWordExpander {
	lex := shell.NewLex(b.escape)
	if heredoc {
		lex = shell.NewLex('\\')
		lex.SkipProcessQuotes = true
	}
	return func(word string) (string, error) { return imagebuild.Expand(lex, word, env) }
}
