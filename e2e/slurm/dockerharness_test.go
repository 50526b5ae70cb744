//go:build harness

package slurm

import (
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/e2e/internal/harnesstest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/sandboxtest"
)

// The cases without Slurm are here too, because they need this package's private users and mounts.
func TestHarnessesWithDocker(t *testing.T) {
	sandboxtest.Require(t, errMissing)
	images := harnesstest.NewSite(t)
	harnesses := images.Docker(t)
	withDev := func(h *host, shell func(string) *exec.Cmd) {
		data := h.output(shell("mktemp -d /var/tmp/skerry-harness-XXXXXX"))
		h.t.Cleanup(func() { waittest.Until(h.t, "the removal of "+data, func() bool { return os.RemoveAll(data) == nil }) })
		h.write(h.dir+"/runnerd.yaml", images.Registry+images.Policy)
		h.start("dev", shell(fmt.Sprintf("exec skerry dev --data %s --listen %s --runner-config %s/runnerd.yaml --ready-file ready", data, suitetest.FreeAddress(h.t), h.dir)))
		waittest.Until(h.t, "skerry dev", func() bool { return shell("test -e ready").Run() == nil })
		harnesses.Run(h.t, shell, "", "range")
	}
	t.Run("root", func(t *testing.T) {
		h := newHost(t)
		withDev(h, func(line string) *exec.Cmd {
			return h.rootCommand("export HOME=$PWD SUDO_UID=$(stat -c %u .); " + line)
		})
	})
	t.Run("user", func(t *testing.T) {
		h := newHost(t)
		h.write(h.dir+"/range", fmt.Sprintf("%d:1173741824:65536\n", h.uid))
		for _, file := range []string{"/etc/subuid", "/etc/subgid"} {
			h.root("mount --bind range " + file)
			t.Cleanup(func() { h.check(syscall.Unmount(file, syscall.MNT_DETACH)) })
		}
		withDev(h, h.command)
	})
	t.Run("pilot", func(t *testing.T) {
		pool := harnessPool(t, images)
		out := pool.output(pool.command(pilotBinds))
		devtest.WantInOrder(t, "binds on a pilot", out, "bind mounts are copied", "bind mounts are mounted", "both\nboth")
		harnesses.Run(t, pool.command, "--runner work", "single")
	})
}

// pilotBinds has one directory that the pilot shares, and one that only the listener has.
const pilotBinds = `mkdir -p binds/shared binds/local && cd binds && cp /bin/busybox sh && printf 'FROM scratch\nCOPY sh /\n' >Dockerfile &&
	PATH=$PATH:` + dockertest.Programs + ` unshare --map-current-user --keep-caps --mount sh -ec 'mount -t tmpfs none local
		skerry docker --runner work -- docker build -q -t shell .
		skerry docker --runner work -- docker run --rm -v ./shared:/a -v ./local:/b shell /sh -c "echo both >/a/f; echo both >/b/f"
		cat shared/f local/f' 2>&1`
