package instanceio

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// CachePrefix begins the names under which builds cache their steps.
const CachePrefix = "build-cache:"

// WithoutCache removes those names from images, and the images that have no other.
func WithoutCache(images []*skerryv1.Image) []*skerryv1.Image {
	return slices.DeleteFunc(images, func(m *skerryv1.Image) bool {
		named := len(m.Names) > 0
		m.Names = slices.DeleteFunc(m.Names, func(name string) bool { return strings.HasPrefix(name, CachePrefix) })
		return named && len(m.Names) == 0
	})
}

// Unreachable returns an error if the image of a name that was looked up may be on a runner that is not connected.
func Unreachable(name string, res *skerryv1.ListImagesResponse) error {
	if res.GetUnreachableHolder() == "" {
		return nil
	}
	return problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "wait until it is up, or build or load the image again",
		"the image %.200q may be only on runner %q, which is unreachable", name, res.GetUnreachableHolder()).Retry()
}

// pullPoll is how often WatchPull asks, which costs a call to every runner.
const pullPoll = 4 * time.Second

// PullWait returns why a pull of an image waits for its registry, or "".
func PullWait(ctx context.Context, api skerryv1connect.ImageServiceClient, image string) string {
	ctx, cancel := context.WithTimeout(ctx, pullPoll)
	defer cancel()
	res, err := api.ListImages(ctx, connect.NewRequest(&skerryv1.ListImagesRequest{Image: image, Limit: 1}))
	if err != nil {
		return ""
	}
	return res.Msg.GetPullWaitingFor()
}

// WatchPull reports each new PullWait from another goroutine, until stop returns.
func WatchPull(ctx context.Context, api skerryv1connect.ImageServiceClient, image string, report func(string)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() {
		for last := ""; image != "" && pause.For(ctx, pullPoll); {
			if why := PullWait(ctx, api, image); why != "" && why != last {
				last = why
				report(why)
			}
		}
	})
	return func() {
		cancel()
		watching.Wait()
	}
}
