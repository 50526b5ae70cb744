package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// States of an image in a prefetch.
const (
	imageNotStarted    = "not_started"
	imageUnfinished    = "unfinished"
	imagePulled        = "pulled"
	imageAlreadyStored = "already_stored"
	imageFailed        = "failed"
)

// prefetched is what --json prints for an image.
type prefetched struct {
	Reference string `json:"reference"`
	State     string `json:"state"`
	ID        string `json:"id,omitempty"`
	Error     string `json:"error,omitempty"`
	Reason    string `json:"reason,omitempty"`
}

type pullResult struct {
	image *prefetched
	res   *skerryv1.PullImageResponse
	err   error
}

// prefetch pulls a list of images. Only the goroutine of run uses its fields.
type prefetch struct {
	app      *app
	puller   *puller
	images   []prefetched
	finished int
	// fatal is an error that every further image would have too.
	fatal error
}

func newPrefetch(a *app, p *puller, references []string) *prefetch {
	f, seen := &prefetch{app: a, puller: p}, map[string]bool{}
	for _, reference := range references {
		if !seen[reference] {
			f.images = append(f.images, prefetched{Reference: reference, State: imageNotStarted})
		}
		seen[reference] = true
	}
	return f
}

func (f *prefetch) run(ctx context.Context, parallel int) error {
	const silence = 15 * time.Second
	results := make(chan pullResult)
	for next, running := 0, 0; ; {
		for ; next < len(f.images) && running < parallel && f.fatal == nil; next++ {
			image := &f.images[next]
			image.State = imageUnfinished
			running++
			go func() {
				res, err := f.puller.pull(ctx, image.Reference)
				results <- pullResult{image, res, err}
			}()
		}
		if running == 0 {
			return f.report()
		}
		select {
		case result := <-results:
			running--
			f.record(ctx, result)
		case <-time.After(silence):
			f.progress("still pulling " + strings.Join(f.in(imageUnfinished), ", "))
		}
	}
}

func (f *prefetch) record(ctx context.Context, r pullResult) {
	switch {
	case r.err == nil && r.res.AlreadyStored:
		r.image.State = imageAlreadyStored
	case r.err == nil:
		r.image.State = imagePulled
	case ctx.Err() != nil:
		f.fatal = errors.New("interrupted; the pulls that have begun continue on the runner; repeat this command to resume")
		return
	case f.affectsAll(r.err):
		f.fatal = r.err
		return
	default:
		r.image.State, r.image.Error, r.image.Reason = imageFailed, display.Message(r.err), problem.Of(r.err).GetReason()
	}
	r.image.ID = r.res.GetImage().GetId()
	f.finished++
	f.progress(r.image.Reference + ": " + strings.ReplaceAll(r.image.State, "_", " "))
}

// affectsAll reports whether the fault is in the connection, the token or the destination.
func (f *prefetch) affectsAll(err error) bool {
	p, code := problem.Of(err), connect.CodeOf(err)
	if p == nil {
		return code != connect.CodeInternal
	}
	if f.puller.runner != "" || f.puller.pool != "" {
		if p.Field == "runner" || p.Field == "pool" || p.Reason == problem.RunnerUnreachable {
			return true
		}
	}
	return code == connect.CodeUnauthenticated
}

// in returns the references of the images in a state.
func (f *prefetch) in(state string) (references []string) {
	for _, image := range f.images {
		if image.State == state {
			references = append(references, image.Reference)
		}
	}
	return references
}

func (f *prefetch) progress(text string) {
	if !f.app.json {
		fmt.Fprintf(f.app.stderr, "[%d/%d] %s\n", f.finished, len(f.images), display.OneLine(text))
	}
}

func (f *prefetch) report() error {
	if err := f.app.print(map[string]any{"images": f.images}, f.list); err != nil {
		return err
	}
	if f.fatal != nil {
		f.app.fail(f.fatal)
	}
	if stored := len(f.in(imagePulled)) + len(f.in(imageAlreadyStored)); stored < len(f.images) {
		return fmt.Errorf("%d of %d images did not arrive; fix the causes, then repeat the command to resume", len(f.images)-stored, len(f.images))
	}
	return nil
}

// list prints the failures last, where a long list does not hide them.
func (f *prefetch) list() error {
	for _, image := range f.images {
		if image.ID == "" {
			continue
		}
		if err := f.app.println(display.OneLine(image.ID + " " + image.Reference)); err != nil {
			return err
		}
	}
	for _, image := range f.images {
		if image.State == imageFailed {
			f.app.fail(fmt.Errorf("%s: %s (%s)", image.Reference, image.Error, display.OrDash(image.Reason)))
		}
	}
	return nil
}
