//go:build docker

package builds

import (
	"cmp"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

// newDocker starts Docker's daemon with one image. It uses the daemon's own CLI, which reaches BuildKit without buildx.
func newDocker(t *testing.T, name string, image imagetest.Image) containerEngine {
	reference := dockertest.Reference(t, "DOCKER_BUILDKIT=1")
	reference.Load(name, image)
	docker := "env -i '" + strings.Join(reference.Env, "' '") + "' " + dockertest.DockerPackages + "/usr/bin/docker"
	return containerEngine{build: docker + " build --network none", run: docker + ` run --rm $IMAGE bash -c "$PROBES"`}
}

// TestSameResultsAsDocker builds and probes each case with Skerry and with Docker.
func TestSameResultsAsDocker(t *testing.T) {
	const base = "localhost/debian:12"
	u := devtest.NewImageUser(t)
	image := imagetest.Debian(t)
	u.Shell("skerry image load --name " + base + " " + image.ArchiveFile(t, base))
	docker := newDocker(t, base, image)
	for _, c := range slices.Concat(dockerfileCases, systemCases) {
		t.Run(c.name, func(t *testing.T) {
			u := c.prepare(t, u)
			probes := slices.Clone(c.probes)
			if c.oldDocker == "" {
				theirs := c.results(u, docker, base)
				for i, p := range probes {
					p.checkDocker(t, theirs[i])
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

func (p dockerProbe) checkDocker(t *testing.T, got string) {
	t.Helper()
	t.Logf("%s: Docker: %s", p.name, got)
	switch {
	case p.docker == "" && strings.Contains(got, "[exit "):
		t.Errorf("%s fails with Docker: %s", p.name, got)
	case p.docker != "" && p.oldDocker == "" && got != p.docker:
		t.Errorf("%s:\nDocker: %s\nlisted: %s", p.name, got, p.docker)
	}
}
