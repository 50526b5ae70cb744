//go:build bench

package instances

import (
	"flag"
	"fmt"
	"os"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

var boundFiles = flag.Int("bound-files", 1_000_000, "the number of files in the directory of TestMeasureDockerBind")

// TestMeasureDockerBind compares a container that binds a large directory with one that binds nothing.
func TestMeasureDockerBind(t *testing.T) {
	dir := dockertest.TempDir(t, 0)
	fillWithFiles(t, dir, *boundFiles)
	measure := func(t *testing.T, shell *dockertest.Listener) {
		e := dockerEngine{Listener: shell, image: "debian:12"}
		e.Load(e.image, imagetest.Debian(t))
		if err := os.Chown(dir, e.UID, e.UID); err != nil {
			t.Fatal(err)
		}
		bound := "run --rm -v " + dir + ":/data IMAGE "
		e.docker(bound + "test -f /data/0/0")
		syscall.Sync()
		ms := medians(31, e.calls(bound+"true"), e.calls("run --rm IMAGE true"))
		t.Logf("docker run with a bind of %d files: %.1f ms; without a bind: %.1f ms; %.2f x (budget 1.25)", *boundFiles, ms[0], ms[1], ms[0]/ms[1])
	}
	for _, users := range []dockertest.Users{dockertest.Root, dockertest.RootDaemon, dockertest.OneID} {
		t.Run(string(users), func(t *testing.T) {
			measure(t, dockertest.Config{Users: users, DevArgs: []string{"--log-level", "warn"}}.Start(t).Listener)
		})
	}
	t.Run("docker", func(t *testing.T) { measure(t, dockertest.Reference(t)) })
}

func fillWithFiles(t *testing.T, dir string, count int) {
	const perDirectory = 1000
	for i := range count {
		parent := fmt.Sprint(dir, "/", i/perDirectory)
		if err := os.MkdirAll(parent, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(fmt.Sprint(parent, "/", i), nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
}
