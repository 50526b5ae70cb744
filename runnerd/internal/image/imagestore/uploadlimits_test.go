package imagestore

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"testing"
	"testing/iotest"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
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
