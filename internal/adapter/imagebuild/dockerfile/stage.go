package dockerfile

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/moby/buildkit/frontend/dockerfile/instructions"
	"github.com/moby/buildkit/frontend/dockerfile/parser"

	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/api/instancerecord"
	"skerry.internal/internal/linux/linuxsignal"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// stage applies the instructions of one stage.
type stage struct {
	*imagebuild.Stage
	build *build
	index int
	// env has the NAME=VALUE pairs of both ENV and ARG. The later instruction wins.
	env []string
	// hasCmd is set by a CMD of this stage, which ENTRYPOINT does not remove.
	hasCmd bool
}

// apply ignores MAINTAINER.
func (s *stage) apply(ctx context.Context, command instructions.Command) (err error) {
	if err := s.expand(command); err != nil {
		return err
	}
	switch c := command.(type) {
	case *instructions.RunCommand:
		return s.run(ctx, c)
	case *instructions.CopyCommand:
		return s.copy(ctx, c, false)
	case *instructions.AddCommand:
		if err := checkLocal(c.SourcePaths); err != nil {
			return err
		}
		return s.copy(ctx, &instructions.CopyCommand{SourcesAndDest: c.SourcesAndDest, Chown: c.Chown, Chmod: c.Chmod, ExcludePatterns: c.ExcludePatterns}, c.Unpack == nil || *c.Unpack)
	case *instructions.ArgCommand:
		s.env, err = s.build.declare(c, s.env)
	case *instructions.ExposeCommand:
		return s.expose(c.Ports)
	case *instructions.VolumeCommand:
		if slices.Contains(c.Volumes, "") {
			return errors.New("a volume's path is empty; set its variable, or remove it")
		}
		s.Config.Volumes = union(s.Config.Volumes, c.Volumes...)
	case *instructions.StopSignalCommand:
		if linuxsignal.Number(c.Signal) == 0 {
			return fmt.Errorf("%.64q is not a signal; %s", c.Signal, linuxsignal.Remedy)
		}
		s.Config.StopSignal = c.Signal
	default:
		s.configure(command)
	}
	return err
}

func (s *stage) expand(command instructions.Command) error {
	switch c := command.(type) {
	case *instructions.ArgCommand: // declare does it
		return nil
	case *instructions.RunCommand: // only its mounts, because the shell does the rest
		return c.Expand(s.build.expander(s.env, false))
	}
	if c, ok := command.(instructions.SupportsSingleWordExpansion); ok {
		if err := c.Expand(s.build.expander(s.env, false)); err != nil {
			return err
		}
	}
	if c, ok := command.(instructions.SupportsSingleWordExpansionRaw); ok {
		return c.ExpandRaw(s.build.expander(s.env, true))
	}
	return nil
}

func (s *stage) configure(command instructions.Command) {
	switch c := command.(type) {
	case *instructions.EnvCommand:
		for _, pair := range c.Env {
			s.SetEnv(pair.Key, pair.Value)
			s.env = imagebuild.WithVariable(s.env, pair.Key, pair.Value)
		}
	case *instructions.LabelCommand:
		if s.Config.Labels == nil {
			s.Config.Labels = map[string]string{}
		}
		for _, pair := range c.Labels {
			s.Config.Labels[pair.Key] = pair.Value
		}
	case *instructions.WorkdirCommand:
		s.Workdir(c.Path)
	case *instructions.UserCommand:
		s.Config.User = c.User
	case *instructions.ShellCommand:
		s.Config.Shell = c.Shell
	case *instructions.OnbuildCommand:
		s.Config.OnBuild = append(s.Config.OnBuild, c.Expression)
	case *instructions.HealthCheckCommand:
		h, ms := c.Health, instancerecord.Milliseconds
		s.Config.HealthCheck = &skerryv1.HealthCheck{Test: h.Test, IntervalMs: ms(h.Interval), TimeoutMs: ms(h.Timeout),
			StartPeriodMs: ms(h.StartPeriod), StartIntervalMs: ms(h.StartInterval), Retries: uint32(h.Retries)}
	case *instructions.CmdCommand:
		s.Config.Cmd, s.hasCmd = s.argv(c.ShellDependantCmdLine), true
	case *instructions.EntrypointCommand:
		if s.Config.Entrypoint = s.argv(c.ShellDependantCmdLine); !s.hasCmd {
			s.Config.Cmd = nil
		}
	}
}

func (s *stage) shell() []string {
	if len(s.Config.Shell) == 0 {
		return []string{"/bin/sh", "-c"}
	}
	return slices.Clone(s.Config.Shell)
}

func (s *stage) argv(line instructions.ShellDependantCmdLine) []string {
	if !line.PrependShell {
		return line.CmdLine
	}
	return append(s.shell(), strings.Join(line.CmdLine, " "))
}

// command translates RUN. A heredoc without a command is the script, and other heredocs
// are left to the shell.
func (s *stage) command(c *instructions.RunCommand) (out imagebuild.Command) {
	text := strings.Join(c.CmdLine, " ")
	alone := len(c.Files) > 0 && parser.MustParseHeredoc(text) != nil
	for _, file := range c.Files {
		text += "\n" + file.Data + file.Name
	}
	if alone {
		if text = c.Files[0].Data; c.Files[0].Chomp {
			text = parser.ChompHeredocContent(text)
		}
	}
	switch {
	case !c.PrependShell:
		out.Argv = c.CmdLine
	case alone && strings.HasPrefix(c.Files[0].Data, "#!"):
		out.Argv = append(s.shell(), imagebuild.ScriptPath)
		out.Script = text
	default:
		out = imagebuild.ShellCommand(s.shell(), text)
	}
	out.Env, out.Offline = s.env, instructions.GetNetwork(c) == instructions.NetworkNone
	return out
}

// copy unpacks the context's archives if add is set.
func (s *stage) copy(ctx context.Context, c *instructions.CopyCommand, add bool) error {
	to := imagebuild.Target{Path: c.DestPath, Owner: c.Chown, Selection: imagebuild.Selection{Exclude: c.ExcludePatterns, Parents: c.Parents}, BuildKit: true}
	if c.Chmod != "" {
		if err := to.SetMode(c.Chmod); err != nil {
			return fmt.Errorf("--chmod: %w", err)
		}
	}
	dir := s.build.directory(c.From)
	if dir == nil && len(c.SourcePaths) > 0 {
		if err := s.copyFrom(ctx, c, to); err != nil || len(c.SourceContents) == 0 {
			return err
		}
		c.SourcePaths = nil
	}
	sources, err := to.Selection.Sources(c.SourcePaths, func(patterns []string) ([]imagebuild.Source, error) { return dir.sources(patterns, add) })
	if err != nil {
		return err
	}
	for _, file := range c.SourceContents {
		sources = append(sources, imagebuild.Source{Name: cmp.Or(file.Path, "heredoc"), Walk: func(visit imagebuild.Visitor) error {
			return visit(&tar.Header{Typeflag: tar.TypeReg, Name: file.Path, Mode: 0o644, Size: int64(len(file.Data)), ModTime: time.Now()}, strings.NewReader(file.Data))
		}})
	}
	return s.Copy(ctx, sources, to)
}

func (s *stage) copyFrom(ctx context.Context, c *instructions.CopyCommand, to imagebuild.Target) error {
	if strings.Contains(c.From, "$") {
		return fmt.Errorf("--from cannot have variables; add a stage with FROM %s and name that", c.From)
	}
	from, err := s.other(ctx, c.From)
	if err != nil {
		return err
	}
	return s.CopyFrom(ctx, from, c.SourcePaths, to)
}

// other returns an earlier stage, or else an image.
func (s *stage) other(ctx context.Context, name string) (*imagebuild.Stage, error) {
	from, err := s.build.earlier(ctx, s.index, name)
	if err != nil {
		return nil, err
	}
	if from == nil {
		return s.otherImage(ctx, name)
	}
	return from.Stage, nil
}

// otherImage prefers the variant of the stage's own architecture, because a program from it must run there.
func (s *stage) otherImage(ctx context.Context, name string) (*imagebuild.Stage, error) {
	from, err := s.build.from(ctx, name, s.Architecture())
	if problem.Of(err).GetReason() == problem.Unsupported {
		return s.build.from(ctx, name, "")
	}
	return from, err
}
