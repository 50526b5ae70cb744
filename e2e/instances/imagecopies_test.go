package instances

import (
	"net/http"
	"os"
	"slices"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func imageOwner(a *devtest.Apart, name string) devtest.ImageOwner {
	c, secret := a.Agent(name)
	h := &http.Client{Transport: devtest.Bearer(secret)}
	return devtest.ImageOwner{Client: c, T: a.T, Images: rpc.NewImageServiceClient(h, a.Ready.Endpoint), Instances: rpc.NewInstanceServiceClient(h, a.Ready.Endpoint)}
}

//skerry:test exempt=cold: it inspects which runners have each image
func TestImagesAndForksTravelBetweenRunners(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "a", "b")
	ann, bob, base := imageOwner(a, "ann"), imageOwner(a, "bob"), imagetest.Bash(t)
	first := ann.Upload("a", "app", base.With(t, imagetest.Text("version", 0o644, "1")))
	source := ann.Instance("b", "app")
	ann.Want(&skerryv1.RunOptions{Instance: source}, "echo new >/new; chmod 4750 /new; rm /etc/os-release; cat /version", "1")
	forks, err := ann.Instances.ForkInstance(t.Context(), connect.NewRequest(&skerryv1.ForkInstanceRequest{InstanceId: source, Runner: "a"}))
	ann.Check(err)
	ann.Want(&skerryv1.RunOptions{Instance: ann.Running(forks.Msg.Instances[0])}, "stat -c %a /new; ls /etc/os-release || cat /new", "4750\nnew\n")

	ann.Upload("b", "app", base.With(t, imagetest.Text("version", 0o644, "2")))
	if got, want := ann.Where(""), []string{"app on b", " on a,b", " on a,b"}; !slices.Equal(got, want) {
		t.Errorf("the images are %q, want %q", got, want)
	}
	// Runner a still has the old name. Whoever removed it with this image would remove the new one's.
	for _, req := range []*skerryv1.ListImagesRequest{{Image: first.Id}, {IdPrefix: first.Id[:19]}} {
		if got := devtest.Succeed(t, ann.Images.ListImages, req).Images; len(got) != 1 || got[0].Id != first.Id || len(got[0].Names) > 0 {
			t.Errorf("%v lists %v", req, got)
		}
	}
	ann.Want(&skerryv1.RunOptions{Runner: "a", Image: "app"}, "cat /version", "2")
	_, err = ann.Images.TagImage(t.Context(), connect.NewRequest(&skerryv1.TagImageRequest{Image: first.Id, Name: "app"}))
	ann.Check(err)
	ann.Want(&skerryv1.RunOptions{Instance: ann.Instance("b", "app")}, "cat /version", "1")

	_, err = bob.Instances.StartInstance(t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: first.Id}}))
	if problem.Of(err).GetReason() != problem.NotFound || len(bob.Where("")) > 0 {
		t.Errorf("bob got %v, and sees %q", err, bob.Where(""))
	}
	_, err = ann.Images.DeleteImage(t.Context(), connect.NewRequest(&skerryv1.DeleteImageRequest{Image: "app"}))
	if ann.Check(err); len(ann.Where("app")) > 0 {
		t.Errorf("%q remain", ann.Where("app"))
	}
	ann.Want(&skerryv1.RunOptions{Instance: source}, "cat /version", "1")
}

//skerry:test exempt=cold: it inspects which runners have each image
func TestPilotGetsAnImageThroughTheStorageRunner(t *testing.T) {
	t.Parallel()
	registry, s := imagetest.StartRegistry(t, true), devtest.NewPoolSite(t, devtest.CPUPool())
	ref := registry.Push(t, "app:1", imagetest.Bash(t).With(t, imagetest.Text("version", 0o644, "1")))
	config, err := os.ReadFile(s.Dir + "/store.yaml")
	ann := imageOwner(s.Apart, "ann")
	ann.Check(err)
	devtest.WriteFile(t, s.Dir+"/store.yaml", string(config)+registry.Config())
	ann.Check(s.Nodes["store"].Cmd.Process.Signal(syscall.SIGHUP))
	s.Eventually("the storage runner allows the registry", func() bool {
		_, err := ann.Images.PullImage(t.Context(), connect.NewRequest(&skerryv1.PullImageRequest{Reference: registry.Host + "/absent"}))
		return problem.Of(err).GetReason() == problem.NotFound
	})
	pilot := s.Pilot("cpu", "")
	instance := ann.Instance("cpu", ref)
	ann.Want(&skerryv1.RunOptions{Instance: instance}, "cat /version", "1")
	if got, want := ann.Where(ref), []string{ref + " on " + pilot + ",store"}; !slices.Equal(got, want) {
		t.Errorf("the images are %q, want %q", got, want)
	}
	registry.Push(t, "app:1", imagetest.Bash(t).With(t, imagetest.Text("version", 0o644, "2")))
	_, err = ann.Images.PullImage(t.Context(), connect.NewRequest(&skerryv1.PullImageRequest{Reference: ref}))
	ann.Check(err)
	ann.Want(&skerryv1.RunOptions{Image: ref}, "cat /version", "2")

	_, err = ann.Instances.SnapshotInstance(t.Context(), connect.NewRequest(&skerryv1.SnapshotInstanceRequest{InstanceId: instance, Name: "kept"}))
	if ann.Check(err); !slices.Equal(ann.Where("kept"), []string{"kept on " + pilot + ",store"}) {
		t.Errorf("the named snapshot is %q", ann.Where("kept"))
	}
}
