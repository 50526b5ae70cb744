package instances

import (
	"os"
	"slices"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAPullForAPoolResumesWithoutTheRegistry(t *testing.T) {
	t.Parallel()
	registry, s := imagetest.StartRegistry(t, false), devtest.NewPoolSite(t, devtest.CPUPool())
	ref := registry.Push(t, "app:1", imagetest.Image{}.With(t, imagetest.Text("version", 0o644, "1")))
	ann := imageOwner(s.Apart, "ann")
	config, err := os.ReadFile(s.Dir + "/store.yaml")
	ann.Check(err)
	devtest.WriteFile(t, s.Dir+"/store.yaml", string(config)+registry.Config())
	ann.Check(s.Nodes["store"].Cmd.Process.Signal(syscall.SIGHUP))
	req := &skerryv1.PullImageRequest{Reference: ref, Pool: "cpu", IfMissing: true}
	s.Eventually("the storage runner pulls", func() bool {
		res, err := ann.Images.PullImage(t.Context(), connect.NewRequest(req))
		return err == nil && !res.Msg.AlreadyStored
	})
	registry.Stop()
	res, err := ann.Images.PullImage(t.Context(), connect.NewRequest(req))
	ann.Check(err)
	if !res.Msg.AlreadyStored || !slices.Equal(res.Msg.Image.Runners, []string{"store"}) {
		t.Errorf("the second pull returned %v", res.Msg)
	}
}
