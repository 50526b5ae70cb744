package imagestore

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"testing/iotest"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI10AnUploadIsRefusedBeforeItsLargeFileIsRead(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	var header bytes.Buffer
	must(t, tar.NewWriter(&header).WriteHeader(&tar.Header{Name: "layer", Size: f.settings.MaxBytes + 1}))
	_, err := f.Upload(t.Context(), "ann", "large", io.MultiReader(&header, iotest.ErrReader(errors.New("the content was read"))))
	f.wantProblem(err, problem.LimitExceeded, "images.max_bytes")
}

func TestI10StalledUploadsOfImagesDelayOnlyTheirFamily(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	ctx, leave := context.WithCancel(decodelimit.WithCaller(t.Context(), "stalled"))
	defer leave()
	const calls = concurrentUploads + waitingUploads + 1
	reading, ended := make(chan bool, calls), make(chan error, calls)
	stalled := readerFunc(func([]byte) (int, error) {
		if ctx.Err() == nil {
			reading <- true
		}
		<-ctx.Done()
		return 0, ctx.Err()
	})
	for range calls {
		go func() {
			_, err := f.Upload(ctx, "ann", "stalled", stalled)
			ended <- err
		}()
	}
	f.wantProblem(waittest.Receive(t, "a refusal", ended), problem.LimitExceeded, "uploads of images")
	for range concurrentUploads {
		waittest.Receive(t, "an upload that reads", reading)
	}
	f.upload("bob", "app", small(t, "x"))
	if len(reading) > 0 || len(ended) > 0 {
		t.Errorf("%d more uploads read, and %d more have ended", len(reading), len(ended))
	}
	leave()
	for range calls - 1 {
		waittest.Receive(t, "the end of an upload", ended)
	}
	_, err := f.Upload(decodelimit.WithCaller(t.Context(), "stalled"), "ann", "app", bytes.NewReader(small(t, "y").Archive(t, "")))
	must(t, err)
}

func TestI10StalledPullsDelayOnlyTheirFamily(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	const pulls = concurrentDownloads + 1
	ctx, leave := context.WithCancel(decodelimit.WithCaller(t.Context(), "stalled"))
	defer leave()
	resolved, asked, goOn := make(chan bool, pulls), make(chan bool, pulls), make(chan struct{})
	release := sync.OnceFunc(func() { close(goOn) })
	defer release()
	var refs []string
	for i := range pulls {
		image := small(t, fmt.Sprint(i))
		top, blobs := image.Blobs(t)
		resolve := sync.OnceFunc(func() { resolved <- true })
		refs = append(refs, f.serve(fakeRegistry(top, blobs, func(_ http.ResponseWriter, r *http.Request) bool {
			if resolve(); asksFor(r, image.Layers[0]) {
				asked <- true
				<-goOn
			}
			return false
		}))+"/app")
	}
	top, blobs := small(t, "other").Blobs(t)
	other := f.serve(fakeRegistry(top, blobs, nil)) + "/app"
	for _, ref := range refs {
		go func() { _, _ = f.Pull(ctx, "ann", ref) }()
		waittest.Receive(t, "the start of a pull", resolved)
	}
	leave() // the pulls continue, and still count for the family
	for range concurrentDownloads {
		waittest.Receive(t, "a download", asked)
	}
	_, err := f.Pull(t.Context(), "bob", other)
	if must(t, err); len(asked) > 0 {
		t.Errorf("the family has more than %d downloads", concurrentDownloads)
	}
	release()
	waittest.Receive(t, "the download that waited", asked)
}

func TestI10ImagesWithoutNamesCountTowardTheirFamily(t *testing.T) {
	t.Parallel()
	f := newFixture(t)
	family := decodelimit.WithCaller(t.Context(), "ann")
	derive := func(ctx context.Context, agent string, n int) (*skerryv1.Image, error) {
		config := &skerryv1.ImageConfig{Env: []string{fmt.Sprintf("V=%0100000d", n)}}
		return f.Tag(ctx, agent, &skerryv1.TagImageRequest{Image: "app", Config: config})
	}
	for _, agent := range []string{"ann", "child", "bob"} {
		f.upload(agent, "app", small(t, "x"))
	}
	const fits = 4
	f.catalog.memory.limit = fits * 100_000
	var last *skerryv1.Image
	for n, agent := range [fits]string{"ann", "child", "ann", "child"} {
		var err error
		last, err = derive(family, agent, n)
		must(t, err)
	}
	for _, agent := range []string{"ann", "child"} {
		_, err := derive(family, agent, fits)
		f.wantProblem(err, problem.LimitExceeded, "images' descriptions")
		_, err = f.Upload(family, agent, "more", bytes.NewReader(small(t, "y").Archive(t, "")))
		f.wantProblem(err, problem.LimitExceeded, "images' descriptions")
	}

	_, err := derive(t.Context(), "bob", 0)
	must(t, err)
	_, err = f.Tag(family, "ann", &skerryv1.TagImageRequest{Image: "app", Name: "second"})
	must(t, err)
	must(t, f.Delete(family, "child", last.GetId()))
	_, err = derive(family, "ann", fits)
	must(t, err)
}

func TestI10ShortEntriesOfAConfigurationCountWithTheirMemory(t *testing.T) {
	t.Parallel()
	const entries, stringHeader = 9000, 16
	empty, labels := make([]string, entries), map[string]string{}
	for i := range entries {
		labels[fmt.Sprint(i)] = ""
	}
	for name, c := range map[string]struct {
		config  *skerryv1.ImageConfig
		strings int64
	}{
		"cmd":    {&skerryv1.ImageConfig{Cmd: empty}, entries},
		"check":  {&skerryv1.ImageConfig{HealthCheck: &skerryv1.HealthCheck{Test: append([]string{"CMD", "x"}, empty...)}}, entries},
		"labels": {&skerryv1.ImageConfig{Labels: labels}, 2 * entries},
	} {
		f := newFixture(t)
		f.upload("ann", "app", small(t, "x"))
		_, err := f.Tag(t.Context(), "ann", &skerryv1.TagImageRequest{Image: "app", Config: c.config})
		must(t, err)
		f.catalog.memory.limit = c.strings * stringHeader
		if f.AdmitImage(t.Context(), "ann") == nil {
			t.Errorf("%s: the image counts for less than its strings take", name)
		}
	}
}
