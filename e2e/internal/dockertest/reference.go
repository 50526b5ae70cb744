package dockertest

import (
	_ "embed" // the daemon's script
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/tooltest"
)

// DockerPackages has the files of the distribution's docker.io, which deploy/scripts/setup.sh unpacks.
const DockerPackages = "/opt/skerry-tools/dockerd"

//go:embed dockerd.sh
var dockerd string

// Reference starts Docker's own daemon, which ends with the test, and returns root's shell with the same clients.
// The daemon has no images, and sees neither the test's ports nor its later mounts.
func Reference(t *testing.T, env ...string) *Listener {
	t.Helper()
	tooltest.Require(t, "dockerd")
	return ReferenceFrom(t, DockerPackages, env...)
}

// ReferenceFrom is Reference for the daemon in another directory of unpacked packages.
func ReferenceFrom(t *testing.T, packages string, env ...string) *Listener {
	t.Helper()
	requireRoot(t)
	dir := TempDir(t, 0)
	cgroup := "skerry-test-" + filepath.Base(dir)
	l := newShell(t, 0, append([]string{"DOCKER_HOST=unix://" + dir + "/docker.sock"}, env...))
	l.Env = l.own

	d := &devtest.Dev{T: t}
	d.Cmd = exec.Command("unshare", "--mount", "--net", "--pid", "--mount-proc", "--kill-child", "bash", "-c", dockerd, "dockerd.sh", packages, dir, cgroup)
	d.Cmd.Env = []string{"PATH=/usr/bin:/bin"}
	d.Cmd.Stderr = &d.Log
	must(t, d.Cmd.Start())
	t.Cleanup(func() {
		d.Kill()
		d.Eventually("Docker's cgroups are removed", func() bool { return removeCgroup(cgroup) })
		d.RemoveData(dir)
	})
	d.UntilStarted(d.Cmd, "Docker's daemon is ready", func() bool { return l.Command(t.Context(), "docker", "version").Run() == nil })
	t.Log(l.Run("docker", "info", "--format", "the reference is Docker {{.ServerVersion}} with {{.Driver}}"))
	return l
}

// removeCgroup removes a top-level cgroup from every hierarchy. That fails while it has processes.
func removeCgroup(name string) bool {
	const script = `for dir in /sys/fs/cgroup/"$0" /sys/fs/cgroup/*/"$0"; do [ ! -d "$dir" ] || find "$dir" -type d -delete; done`
	return exec.Command("sh", "-ec", script, name).Run() == nil
}

// Load adds an image with docker load. It uses Docker's archive format, because Docker 20 reads no other.
func (l *Listener) Load(name string, image imagetest.Image) {
	l.T.Helper()
	top, blobs := image.Blobs(l.T)
	var manifest ocispec.Manifest
	must(l.T, json.Unmarshal(blobs[top.Digest], &manifest))
	files := []imagetest.File{imagetest.Text("config.json", 0o644, string(blobs[manifest.Config.Digest]))}
	var layers []string
	for _, layer := range manifest.Layers {
		layers = append(layers, layer.Digest.Encoded())
		files = append(files, imagetest.Text(layer.Digest.Encoded(), 0o644, string(blobs[layer.Digest])))
	}
	index := imagetest.JSON(l.T, []map[string]any{{"Config": "config.json", "RepoTags": []string{name}, "Layers": layers}})
	files = append(files, imagetest.Text("manifest.json", 0o644, string(index)))
	archive := TempDir(l.T, l.UID) + "/image.tar"
	must(l.T, os.WriteFile(archive, imagetest.Tar(l.T, files...), 0o644))
	l.Run("docker", "load", "--input", archive)
}
