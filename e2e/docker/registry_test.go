package docker

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func listenWithRegistry(t *testing.T, env ...string) (*dockertest.Listener, devtest.Machines, *imagetest.FaultyRegistry) {
	registry := imagetest.StartFaultyRegistry(t)
	d := devtest.NewWith(t, []string{"--runner-config", devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", registry.Config())}, env...)
	image := registry.Push(t, "box:1", imagetest.Busybox(t))
	return dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + d.Ready.Endpoint, "SKERRY_TOKEN=" + d.Ready.Token, "IMAGE=" + image}), d.Machines(t, d.Ready.Token), registry
}

//skerry:test exempt=cold: it configures and inspects how its own runner pulls from a failing registry
func TestRegistryOutageIsNoMissingImage(t *testing.T) {
	t.Parallel()
	l, m, registry := listenWithRegistry(t, "SKERRY_RUNNERD_IMAGES_RETRY_FOR=6s") // the error is then in the stream
	registry.Set(imagetest.Refuse)
	req := &skerryv1.StartInstanceRequest{WaitMs: new(uint32(0)), Spec: &skerryv1.InstanceSpec{Image: registry.Host + "/box:2"}}
	x := m.Adopt(devtest.Succeed(t, m.API().StartInstance, req).Instance.Id)
	devtest.WantInOrder(t, "the SDK", l.Python("testdata/registry_outage.py", registry.Host+"/box:1"), "APIError 500", "connection refused")
	if x.AwaitState(skerryv1.InstanceFailed, "connection refused"); x.Get().EndCause != ending.ImageUnavailable {
		t.Errorf("%v", x.Get())
	}
}

//skerry:test exempt=cold: it inspects how its own runner pulls from a failing registry
func TestStartWaitsForItsRegistryAndRegainsItsImage(t *testing.T) {
	t.Parallel()
	l, m, registry := listenWithRegistry(t)
	image, images := registry.Host+"/box:1", skerryv1connect.NewImageServiceClient(m.HTTP())
	registry.Set(imagetest.Throttle)
	x := m.Adopt(devtest.Succeed(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{WaitMs: new(uint32(0)), Spec: &skerryv1.InstanceSpec{Image: image}}).Instance.Id)
	m.D.Eventually("the reason shows", func() bool {
		return strings.Contains(x.Get().Detail, "429 Too") && strings.Contains(instanceio.PullWait(t.Context(), images, image), "429 Too")
	})
	registry.Set(imagetest.NoFault)
	x.AwaitState(skerryv1.InstanceRunning, "")
	devtest.Succeed(t, m.API().DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: x.ID})

	l.Shell("docker create --name late $IMAGE sh -c 'cat /moved || echo original'")
	devtest.Succeed(t, images.DeleteImage, &skerryv1.DeleteImageRequest{Image: image, Shared: true})
	registry.Push(t, "box:1", imagetest.Busybox(t).With(t, imagetest.Text("moved", 0o644, "moved")))
	l.Expect("docker start -a late; docker rm late", "original")
}
