package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const maxParallelPulls = 64

func imagePull(a *app) *cobra.Command {
	var (
		p        puller
		files    []string
		parallel int
		refresh  bool
	)
	c := &cobra.Command{
		Use: "pull [REFERENCE...]", Short: "Fetch images from a registry and print their IDs",
		Long: "Fetch images from a registry and print their IDs. A single reference is always resolved again.\n\n" +
			"With --runner or --pool, one of your own images is copied there from another runner.\n\n" +
			"With several references or --file, stored images are skipped, so repeating the command resumes it. " +
			"It continues after a failed image, and exits with 125 unless all images are stored.",
		Example: "  skerry image pull registry.example/debian:12\n  skerry image pull --file images.txt --pool cpu",
		Args: func(_ *cobra.Command, args []string) error {
			switch {
			case len(args) == 0 && len(files) == 0:
				return errors.New("give a REFERENCE or --file")
			case p.runner != "" && p.pool != "":
				return errors.New("give --runner or --pool, not both")
			case parallel < 1 || parallel > maxParallelPulls:
				return fmt.Errorf("--parallel: must be from 1 to %d", maxParallelPulls)
			}
			return nil
		},
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			p.images = c.Images
			p.waiting = func(why string) { _, _ = fmt.Fprintf(a.stderr, "skerry: %s\n", display.OneLine(why)) }
			if len(args) == 1 && len(files) == 0 {
				a.ifInterrupted("a pull of %s that has begun continues on the runner; repeat this command to wait for it", args[0])
				res, err := p.pull(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return a.report(res, "%s\n", res.Image.GetId())
			}
			for _, file := range files {
				listed, err := readImageList(a, file)
				if err != nil {
					return fmt.Errorf("--file %s: %w", file, err)
				}
				args = append(args, listed...)
			}
			p.ifMissing = !refresh
			return newPrefetch(a, &p, args).run(cmd.Context(), parallel)
		}),
	}
	c.Flags().StringVar(&p.runner, "runner", "", "runner that stores the images (default: one is chosen for each)")
	c.Flags().StringVar(&p.platform, "platform", "", platformUsage)
	c.Flags().StringVar(&p.pool, "pool", "", "store the images on a storage runner, for this pool's pilots")
	c.Flags().StringArrayVar(&files, "file", nil, "file with one reference per line and # comments, or - for standard input (repeatable)")
	c.Flags().IntVar(&parallel, "parallel", 4, "number of concurrent pulls")
	c.Flags().BoolVar(&refresh, "refresh", false, "resolve the tags of stored images again")
	return c
}

func readImageList(a *app, name string) ([]string, error) {
	const maxBytes = 64 << 20
	in, _, err := a.openInput(name)
	if err != nil {
		return nil, err
	}
	defer in.Close()
	data, err := io.ReadAll(io.LimitReader(in, maxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxBytes {
		return nil, errors.New("a list has at most 64 MiB; for an archive, use: skerry image load")
	}
	return parseImageList(data)
}

// parseImageList leaves the syntax of a reference to the runner.
func parseImageList(data []byte) (references []string, err error) {
	data, err = textfile.Decode(data)
	if err != nil {
		return nil, err
	}
	text := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data))
	if strings.Contains(text, "\x00") {
		return nil, errors.New("it has NUL bytes; save the list as UTF-8 text")
	}
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		line = textfile.Trim(line)
		if strings.ContainsFunc(line, func(r rune) bool { return r <= ' ' || r > '~' || strings.ContainsRune(`,;"'`, r) }) {
			return nil, fmt.Errorf("line %d: %+.100q is not a reference; write one per line, and start a comment with #", i+1, line)
		}
		if line != "" {
			references = append(references, line)
		}
	}
	if len(references) == 0 {
		return nil, errors.New("it lists no images; write one reference per line")
	}
	return references, nil
}

// puller waits for pulls without a time limit.
type puller struct {
	images       rpc.ImageServiceClient
	runner, pool string
	platform     string
	ifMissing    bool
	succeeded    atomic.Bool
	waiting      func(why string)
}

// pull repeats a long call that a proxy or a restart has ended, which joins the pull in flight.
// The runner has already retried the failures of the registry.
func (p *puller) pull(ctx context.Context, reference string) (*skerryv1.PullImageResponse, error) {
	const longCall = 5 * time.Second
	req := &skerryv1.PullImageRequest{Reference: reference, Runner: p.runner, Pool: p.pool, IfMissing: p.ifMissing, Platform: p.platform}
	defer instanceio.WatchPull(ctx, p.images, reference, p.waiting)()
	retry := patience{answered: p.succeeded.Load()}
	for {
		sent := time.Now()
		res, err := p.images.PullImage(ctx, connect.NewRequest(req))
		if err == nil {
			p.succeeded.Store(true)
			return res.Msg, checkVariant(p.platform, res.Msg.Image)
		}
		if problem.Of(err) == nil && time.Since(sent) >= longCall && p.responds(ctx, reference) {
			retry.heard()
		}
		if problem.Of(err).GetReason() == problem.UpstreamFailed || !retry.again(ctx, err) {
			return nil, err
		}
	}
}

func (p *puller) responds(ctx context.Context, reference string) bool {
	_, err := longWait(ctx, time.Time{}, p.images.ListImages, &skerryv1.ListImagesRequest{Image: reference, Runner: p.runner, Limit: 1})
	return err == nil
}
