//go:build podman

package builds

import (
	"cmp"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/imagetest"
	"skerry.internal/internal/suitetest"
)

const (
	// podmanOffline also has limits that a host with low hard limits can grant.
	podmanOffline = " --pull=never --network none --http-proxy=false --ulimit nofile=1024:1024 --ulimit nproc=1024:1024"
	// podmanAsDocker has the defaults of Docker that Podman lacks.
	podmanAsDocker = " --cap-add NET_RAW,MKNOD,AUDIT_WRITE --sysctl net.ipv4.ip_unprivileged_port_start=0 --sysctl 'net.ipv4.ping_group_range=0 2147483647'"
)

// newPodman loads an archive into a private store.
func newPodman(u devtest.ImageUser, archive string) containerEngine {
	_, err := exec.LookPath("podman")
	suitetest.Require(u.T, "Podman", err)
	dir, err := os.MkdirTemp("/var/tmp", "skerry-podman-") // Podman needs a short path
	suitetest.Require(u.T, "a directory for Podman", err)
	podman := strings.ReplaceAll("PATH=$PATH:/usr/sbin podman --root DIR/storage --runroot DIR/run --tmpdir DIR/tmp --runtime runc --cgroup-manager cgroupfs --events-backend none", "DIR", dir)
	u.T.Cleanup(func() { u.Shell("umount " + dir + "/storage/overlay || true; rm -rf " + dir) })
	u.T.Log(u.Shell(podman + " --version; " + podman + " load --quiet --input " + archive))
	return containerEngine{
		// The OCI format drops SHELL and ONBUILD, and Podman cannot add to a history that the base lacks.
		build: podman + " build --format docker --omit-history --layers=false" + podmanOffline,
		run:   podman + " run --rm" + podmanOffline + podmanAsDocker + ` $IMAGE bash -c "$PROBES"`,
	}
}

// TestPodman builds and probes each case with Skerry and with Podman, which stands in for Docker.
func TestPodman(t *testing.T) {
	const base = "localhost/debian:12"
	u := devtest.NewImageUser(t)
	archive := imagetest.Debian(t).ArchiveFile(t, base)
	u.Shell("skerry image load --name " + base + " " + archive)
	podman := newPodman(u, archive)
	for _, c := range slices.Concat(dockerfileCases, systemCases) {
		t.Run(c.name, func(t *testing.T) {
			u := c.prepare(t, u)
			probes := slices.Clone(c.probes)
			if c.notPodman == "" {
				theirs := c.results(u, podman, base)
				for i, p := range probes {
					p.checkPodman(t, theirs[i])
					probes[i].docker = cmp.Or(p.docker, theirs[i])
				}
			}
			ours := c.results(u, c.skerry(), base)
			for i, p := range probes {
				p.checkSkerry(t, ours[i])
			}
		})
	}
}

func (p dockerProbe) checkPodman(t *testing.T, got string) {
	t.Helper()
	t.Logf("%s: Podman: %s", p.name, got)
	switch {
	case p.docker == "" && strings.Contains(got, "[exit "):
		t.Errorf("%s fails with Podman: %s", p.name, got)
	case p.docker != "" && p.notPodman == "" && got != p.docker:
		t.Errorf("%s:\nPodman: %s\nDocker: %s", p.name, got, p.docker)
	}
}
