package instances

import (
	"crypto/sha256"
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/prometheus/procfs"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// archiveWithLongNames returns a tiny image with 1,000 names of about 500 bytes.
func archiveWithLongNames(t *testing.T, n int) []byte {
	t.Helper()
	var names []string
	for i := range 1000 {
		names = append(names, fmt.Sprintf("%d-%d.%s.example/%s:%s", n, i, strings.Repeat("h", 110), strings.Repeat("r", 250), strings.Repeat("t", 120)))
	}
	layer := imagetest.Tar(t, imagetest.Text("n", 0o644, fmt.Sprint(n)))
	config := fmt.Sprintf(`{"os":"linux","architecture":%q,"rootfs":{"type":"layers","diff_ids":["sha256:%x"]}}`, runtime.GOARCH, sha256.Sum256(layer))
	manifest := imagetest.JSON(t, []map[string]any{{"Config": "config.json", "Layers": []string{"layer.tar"}, "RepoTags": names}})
	return imagetest.Tar(t, imagetest.Text("manifest.json", 0o644, string(manifest)), imagetest.Text("config.json", 0o644, config), imagetest.Text("layer.tar", 0o644, string(layer)))
}

// The log has the coordinator's memory.
//
//skerry:test slow
func TestI10LongImageNamesCountTowardTheFamilysRecords(t *testing.T) {
	a := devtest.NewApart(t, "", "one")
	images := rpc.NewImageServiceClient(a.MachinesOf(t, "ann").HTTP())
	load := func(n int) (*skerryv1.Image, error) {
		stream := images.UploadImage(t.Context())
		_ = stream.Send(&skerryv1.UploadImageRequest{Data: archiveWithLongNames(t, n)}) // CloseAndReceive has the cause
		res, err := stream.CloseAndReceive()
		if err != nil {
			return nil, err
		}
		return res.Msg.Image, nil
	}
	var loaded []*skerryv1.Image
	for n := range 75 {
		image, err := load(n)
		if err == nil {
			loaded = append(loaded, image)
		} else if problem.Of(err).GetReason() != problem.LimitExceeded {
			t.Fatal(err)
		}
	}
	process, err := procfs.NewProc(a.Head.Cmd.Process.Pid)
	if err != nil {
		t.Fatal(err)
	}
	status, err := process.NewStatus()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%d archives were loaded; the coordinator has %d MiB, %d MiB of it anonymous, and had at most %d MiB", len(loaded), status.VmRSS>>20, status.RssAnon>>20, status.VmHWM>>20)
	if len(loaded) < 3 || len(loaded) > 50 {
		t.Fatalf("%d archives were loaded", len(loaded))
	}
	for _, image := range loaded[:2] {
		devtest.Succeed(t, images.DeleteImage, &skerryv1.DeleteImageRequest{Image: image.Id})
	}
	a.Eventually("a deletion makes room", func() bool {
		_, err := load(75)
		return err == nil
	})
}
