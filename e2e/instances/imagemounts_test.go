package instances

import (
	"os"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// agentImage has two layers, and its version in /opt/version.
func agentImage(t *testing.T, version string) imagetest.Image {
	base := imagetest.Image{}.With(t, imagetest.Dir("opt", 0o755, 0), imagetest.Text("opt/gone", 0o644, ""), imagetest.Text("opt/key", 0o600, ""),
		imagetest.Text("opt/run", 0o755, "#!/bin/sh\necho ran\n"), imagetest.Symlink("current", "opt"), imagetest.Symlink("absolute", "/etc"), imagetest.Symlink("up", ".."))
	return base.With(t, imagetest.Text("opt/.wh.gone", 0o644, ""), imagetest.Text("opt/version", 0o644, version))
}

func checkImageMounts(m devtest.Machines) {
	t := m.T
	m.Load("agent", agentImage(t, "one"))
	spec := mounting(&mount{Image: "agent", Path: "/a"}, &mount{Image: "agent", Subpath: "current", Path: "/b"}, &mount{Image: "agent", Subpath: "opt/version", Path: "/etc/version"})
	x := m.Start(spec)
	x.Prints("/a/opt/run; ls /b; stat -c '%a %u %h' /b/key; touch /a/new /b/key /etc/version 2>&1 | grep -c Read-only", "ran\nkey\nrun\nversion\n600 0 1\n3\n")
	m.Client().Prints(t, &skerryv1.RunOptions{Instance: x.ID, Npu: 1}, "cat /etc/version", "one")
	for _, subpath := range []string{"absolute", "up", "missing"} {
		m.D.Prints(m.Token, `spec.mounts\[0\]: subpath`, "instance", "start", "--image", "box", "--mount", "type=image,src=agent,dst=/a,image-subpath="+subpath)
	}

	id := x.Get().MountedImageIds["agent"]
	bob := m.D.MachinesOf(t, "bob")
	bob.Load("box", imagetest.Busybox(t))
	devtest.Refuse(t, bob.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: mounting(&mount{Image: id, Path: "/a"})}, problem.NotFound, "no image")

	m.Load("agent", agentImage(t, "two"))
	m.D.Prints(m.Token, "^deleted", "image", "delete", id)
	fork := m.Adopt(devtest.Succeed(t, m.API().ForkInstance, &skerryv1.ForkInstanceRequest{InstanceId: x.ID}).Instances[0].Id)
	fork.AwaitState(skerryv1.InstanceRunning, "")
	fork.Prints("cat /b/version", "one")
	remove(fork)
	x.Halt()
	copies, _ := filepath.Glob(m.D.Dir + "/data/runner/images/*/*.mounted/root/opt/version")
	if len(copies) != 1 || os.Remove(copies[0]) != nil { // as a scratch cleaner would
		t.Fatalf("the copies are %q", copies)
	}
	x.Resume()
	x.Prints("cat /b/version", "one")
	remove(x)
}

func TestImageMountsWithoutAnOverlay(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"fuse-overlayfs", "copy"} {
		t.Run(method, func(t *testing.T) {
			t.Parallel()
			m := devtest.NewMachines(t, "images: {layer: "+method+"}", "--fake-npus", "1")
			m.Load("box", imagetest.Busybox(t))
			checkImageMounts(m)
		})
	}
}

func TestI11MountedImagesFollowTheirInstance(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartRegistry(t, false)
	a := devtest.NewApartWith(t, "", registry.Config(), "one", "two")
	owner := imageOwner(a, "ann")
	owner.Upload("one", "box", imagetest.Busybox(t))
	owner.Upload("two", "agent", agentImage(t, "own "))
	m := a.MachinesOf(t, "ann")
	spec := mounting(&mount{Image: "agent", Path: "/a"}, &mount{Image: registry.Push(t, "tool:1", agentImage(t, "pulled")), Path: "/b"})
	x := m.Adopt(devtest.Succeed(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec, Runner: "one"}).Instance.Id)
	x.AwaitState(skerryv1.InstanceRunning, "")
	devtest.Succeed(t, owner.Images.DeleteImage, &skerryv1.DeleteImageRequest{Image: "agent"})
	a.Crash("one")
	a.Nodes["one"].Start()
	a.Up("one")
	devtest.Succeed(t, owner.Images.DeleteImage, &skerryv1.DeleteImageRequest{Unnamed: true})
	x.Prints("cat /[ab]/opt/version", "own pulled")

	devtest.OperateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate", "--deadline", "0s")
	devtest.Succeed(t, owner.Images.DeleteImage, &skerryv1.DeleteImageRequest{Unnamed: true})
	x.Resume()
	x.Prints("cat /[ab]/opt/version", "own pulled")
	if in := x.Get(); in.Runner != "two" {
		t.Errorf("%v", in)
	}
}
