package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/adapter/imagebuild/dockerfile"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// imageBuilder is one run of image build.
type imageBuilder struct {
	app          *app
	builder      imagebuild.Builder
	record       *imagebuild.Record
	file, target string
	platform     string
	names, args  []string
	secrets      []string
	// midLine is set while a command's output lacks its last newline.
	midLine bool
}

func imageBuild(a *app) *cobra.Command {
	b := &imageBuilder{app: a}
	c := &cobra.Command{
		Use: "build CONTEXT", Short: "Build an image from a Dockerfile and print its ID", Args: cobra.ExactArgs(1),
		Long:    "Build an image from a Dockerfile and the local directory CONTEXT, and print its ID. The steps run in instances, and their output goes to standard error.",
		Example: "  skerry image build -t task:1 --network mirror .\n  skerry image build -f docker/Dockerfile --build-arg VERSION=3 --target test .",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if err := checkTags(cmd.Context(), c, b.names); err != nil {
				return err
			}
			b.record = imagebuild.NewRecord(imagebuild.Records(c))
			b.builder.API, b.builder.Output, b.builder.Report = c, io.MultiWriter(b, b.record), b.report
			// An endpoint that does not respond from the start may be the wrong one, so the build then fails without waiting.
			_, err := c.Images.ListImages(cmd.Context(), connect.NewRequest(&skerryv1.ListImagesRequest{Limit: 1}))
			b.builder.Patient = err == nil || connect.IsWireError(err)
			return b.run(cmd.Context(), args[0])
		}),
	}
	flags := c.Flags()
	flags.StringVarP(&b.file, "file", "f", "", "the Dockerfile (default: Dockerfile or Containerfile in CONTEXT)")
	flags.StringArrayVarP(&b.names, "tag", "t", nil, "name of the image, as NAME or NAME:TAG (repeatable)")
	flags.StringArrayVar(&b.args, "build-arg", nil, "value of an ARG, as NAME=VALUE, or NAME to take it from the environment (repeatable)")
	flags.StringArrayVar(&b.secrets, "secret", nil, "secret for RUN --mount=type=secret, as id=ID,src=FILE or id=ID,env=VARIABLE (repeatable)")
	flags.StringVar(&b.platform, "platform", "", platformUsage)
	flags.StringVar(&b.target, "target", "", "stage to build (default: the last)")
	flags.StringVar(&b.builder.Network, "network", "", "network policy of RUN instructions (default: the runner's network.default)")
	flags.StringVar(&b.builder.Runner, "runner", "", "runner or pool to build on (default: one is chosen)")
	flags.BoolVar(&b.builder.NoCache, "no-cache", false, "run every step again")
	flags.BoolVar(&b.builder.Pull, "pull", false, "ask the registry for newer base images")
	secondsFlag(c, &b.builder.TimeoutS, "limit of each step (default: the runner's)")
	return c
}

// checkTags has the cluster parse the names, so that a bad one costs no build. The build reports other errors.
func checkTags(ctx context.Context, c *client.Client, names []string) error {
	for _, name := range names {
		_, err := c.Images.ListImages(ctx, connect.NewRequest(&skerryv1.ListImagesRequest{Image: name, Limit: 1}))
		if connect.CodeOf(err) == connect.CodeInvalidArgument || strings.Contains(name, "@") || strings.HasPrefix(name, "sha256:") {
			return fmt.Errorf("--tag: %.200q is not an image name; use NAME or NAME:TAG, with a lower-case NAME", name)
		}
	}
	return nil
}

// Write passes on a command's output.
func (b *imageBuilder) Write(p []byte) (int, error) {
	if len(p) > 0 {
		b.midLine = p[len(p)-1] != '\n'
	}
	return b.app.stderr.Write(p)
}

func (b *imageBuilder) endLine() {
	if b.midLine {
		_, _ = b.Write([]byte("\n"))
	}
}

func (b *imageBuilder) report(line string) {
	b.record.Info(line)
	b.endLine()
	_, _ = fmt.Fprintf(b.app.stderr, "=> %s\n", display.OneLine(line))
}

func (b *imageBuilder) parse(dir string) (*dockerfile.File, error) {
	if !isLocalDir(dir) {
		return nil, fmt.Errorf("CONTEXT: %s is not a directory", dir)
	}
	if b.file == "" {
		b.file = filepath.Join(dir, "Dockerfile")
		_, err := os.Stat(b.file)
		if _, other := os.Stat(filepath.Join(dir, "Containerfile")); err != nil && other == nil {
			b.file = filepath.Join(dir, "Containerfile")
		}
	}
	file, err := dockerfile.Read(b.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s does not exist; name the Dockerfile with --file", b.file)
	}
	return file, err
}

func (b *imageBuilder) run(ctx context.Context, dir string) error {
	file, err := b.parse(dir)
	if err != nil {
		return err
	}
	o := dockerfile.Options{Target: b.target, Platform: b.platform, Args: dockerfile.ReadArgs(b.args)}
	if o.Secrets, err = dockerfile.ReadSecrets(b.secrets); err != nil {
		return err
	}
	if o.Context, err = dockerfile.OpenContext(dir, b.file); err != nil {
		return err
	}
	defer func() { _ = o.Context.Close() }()
	finish := b.record.Track(ctx, &b.builder, b.names, display.Message)
	image, err := b.build(ctx, file, o)
	finish(image, err)
	if err != nil {
		return err
	}
	return b.app.report(image, "%s\n", image.Id)
}

func (b *imageBuilder) build(ctx context.Context, file *dockerfile.File, o dockerfile.Options) (*skerryv1.Image, error) {
	ctx, stop := instanceio.ReportWaits(ctx, func(reason string) { _, _ = fmt.Fprintf(b.app.stderr, "skerry: %s\n", display.OneLine(reason)) })
	defer stop()
	stage, err := file.Build(ctx, &b.builder, o)
	b.endLine()
	if err != nil {
		return nil, cmp.Or(interrupted(ctx), err)
	}
	return stage.Commit(ctx, b.names)
}

func interrupted(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return errors.New("interrupted; the finished steps are cached")
}
