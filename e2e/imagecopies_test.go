package e2e

import (
	"context"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// imageOwner is an agent with the clients for images and instances.
type imageOwner struct {
	*client
	t         *testing.T
	images    rpc.ImageServiceClient
	instances rpc.InstanceServiceClient
}

func (a *apart) imageOwner(name string) imageOwner {
	c, secret := a.agent(name)
	h := &http.Client{Transport: bearer(secret)}
	return imageOwner{c, a.t, rpc.NewImageServiceClient(h, a.ready.Endpoint), rpc.NewInstanceServiceClient(h, a.ready.Endpoint)}
}

func (u imageOwner) check(err error) {
	u.t.Helper()
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u imageOwner) upload(runner, name string, image imagetest.Image) *skerryv1.Image {
	u.t.Helper()
	stream := u.images.UploadImage(u.t.Context())
	for part := range slices.Chunk(image.Archive(u.t, ""), 1<<20) {
		if stream.Send(&skerryv1.UploadImageRequest{Name: name, Runner: runner, Data: part}) != nil {
			break // CloseAndReceive has the cause
		}
	}
	res, err := stream.CloseAndReceive()
	u.check(err)
	return res.Msg.Image
}

// instance starts one, which is deleted with the test.
func (u imageOwner) instance(runner, image string) string {
	u.t.Helper()
	res, err := u.instances.StartInstance(u.t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{Runner: runner, Spec: &skerryv1.InstanceSpec{Image: image}}))
	u.check(err)
	return u.running(res.Msg.Instance)
}

func (u imageOwner) running(i *skerryv1.Instance) string {
	u.t.Helper()
	u.t.Cleanup(func() {
		_, err := u.instances.DeleteInstance(context.Background(), connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: i.Id}))
		u.check(err)
	})
	if i.State != skerryv1.InstanceRunning {
		u.t.Fatalf("the instance is %s: %s", i.State, i.Detail)
	}
	return i.Id
}

func (u imageOwner) want(o *skerryv1.RunOptions, command, output string) {
	u.t.Helper()
	e := u.wait(u.t, u.start(u.t, command, o).Id)
	if got := u.log(u.t, e.Id, "stdout"); got != output || e.State != skerryv1.StateCompleted {
		u.t.Errorf("%s printed %q, want %q: %v", command, got, output, e)
	}
}

// where lists each image as its names and its runners.
func (u imageOwner) where(image string) (list []string) {
	u.t.Helper()
	res, err := u.images.ListImages(u.t.Context(), connect.NewRequest(&skerryv1.ListImagesRequest{Image: image}))
	u.check(err)
	for _, i := range res.Msg.Images {
		list = append(list, strings.Join(i.Names, ",")+" on "+strings.Join(i.Runners, ","))
	}
	return list
}

func TestImagesAndForksTravelBetweenRunners(t *testing.T) {
	t.Parallel()
	a := newApart(t, "", "a", "b")
	ann, bob, base := a.imageOwner("ann"), a.imageOwner("bob"), imagetest.Bash(t)
	first := ann.upload("a", "app", base.With(t, imagetest.Text("version", 0o644, "1")))
	source := ann.instance("b", "app")
	ann.want(&skerryv1.RunOptions{Instance: source}, "echo new >/new; chmod 4750 /new; rm /etc/os-release; cat /version", "1")
	forks, err := ann.instances.ForkInstance(t.Context(), connect.NewRequest(&skerryv1.ForkInstanceRequest{InstanceId: source, Runner: "a"}))
	ann.check(err)
	ann.want(&skerryv1.RunOptions{Instance: ann.running(forks.Msg.Instances[0])}, "stat -c %a /new; ls /etc/os-release || cat /new", "4750\nnew\n")

	ann.upload("b", "app", base.With(t, imagetest.Text("version", 0o644, "2")))
	if got, want := ann.where(""), []string{"app on b", " on a,b", " on a,b"}; !slices.Equal(got, want) {
		t.Errorf("the images are %q, want %q", got, want)
	}
	ann.want(&skerryv1.RunOptions{Runner: "a", Image: "app"}, "cat /version", "2")
	_, err = ann.images.TagImage(t.Context(), connect.NewRequest(&skerryv1.TagImageRequest{Image: first.Id, Name: "app"}))
	ann.check(err)
	ann.want(&skerryv1.RunOptions{Instance: ann.instance("b", "app")}, "cat /version", "1")

	_, err = bob.instances.StartInstance(t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: first.Id}}))
	if problem.Of(err).GetReason() != problem.NotFound || len(bob.where("")) > 0 {
		t.Errorf("bob got %v, and sees %q", err, bob.where(""))
	}
	_, err = ann.images.DeleteImage(t.Context(), connect.NewRequest(&skerryv1.DeleteImageRequest{Image: "app"}))
	if ann.check(err); len(ann.where("app")) > 0 {
		t.Errorf("%q remain", ann.where("app"))
	}
	ann.want(&skerryv1.RunOptions{Instance: source}, "cat /version", "1")
}

func TestPilotGetsAnImageThroughTheStorageRunner(t *testing.T) {
	t.Parallel()
	registry, s := imagetest.StartRegistry(t, true), newPoolSite(t, cpuPool())
	ref := registry.Push(t, "app:1", imagetest.Bash(t).With(t, imagetest.Text("version", 0o644, "1")))
	config, err := os.ReadFile(s.dir + "/store.yaml")
	ann := s.imageOwner("ann")
	ann.check(err)
	writeFile(t, s.dir+"/store.yaml", string(config)+registry.Config())
	ann.check(s.nodes["store"].cmd.Process.Signal(syscall.SIGHUP))
	s.eventually("the storage runner allows the registry", func() bool {
		_, err := ann.images.PullImage(t.Context(), connect.NewRequest(&skerryv1.PullImageRequest{Reference: registry.Host + "/absent"}))
		return problem.Of(err).GetReason() == problem.NotFound
	})
	pilot := s.pilot("cpu", "")
	instance := ann.instance("cpu", ref)
	ann.want(&skerryv1.RunOptions{Instance: instance}, "cat /version", "1")
	if got, want := ann.where(ref), []string{ref + " on " + pilot + ",store"}; !slices.Equal(got, want) {
		t.Errorf("the images are %q, want %q", got, want)
	}
	registry.Push(t, "app:1", imagetest.Bash(t).With(t, imagetest.Text("version", 0o644, "2")))
	_, err = ann.images.PullImage(t.Context(), connect.NewRequest(&skerryv1.PullImageRequest{Reference: ref}))
	ann.check(err)
	ann.want(&skerryv1.RunOptions{Image: ref}, "cat /version", "2")

	_, err = ann.instances.SnapshotInstance(t.Context(), connect.NewRequest(&skerryv1.SnapshotInstanceRequest{InstanceId: instance, Name: "kept"}))
	if ann.check(err); !slices.Equal(ann.where("kept"), []string{"kept on " + pilot + ",store"}) {
		t.Errorf("the named snapshot is %q", ann.where("kept"))
	}
}
