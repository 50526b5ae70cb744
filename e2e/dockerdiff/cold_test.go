//go:build docker

package dockerdiff

import (
	"slices"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

// The runner loads the image on demand. Binds are copied, as with any cluster.
func TestDockerClientsGetDockersResultsOnColdRunners(t *testing.T) {
	devtest.RequireOffline(t)
	full := "FULL=" + fullDirectory(t)
	docker := reference{dockertest.Reference(t, full), map[script]string{}}
	docker.shell.Load("box:latest", image(t))
	for users, daemon := range map[dockertest.Users]coldtest.User{dockertest.Root: coldtest.Root, dockertest.OneID: coldtest.OneID} {
		t.Run(string(users), func(t *testing.T) {
			site := coldtest.Start(t, daemon, "", "")
			owner := site.Owner(site.Ready.Token)
			shell := dockertest.ListenAs(t, users.UID(), []string{"SKERRY_ENDPOINT=" + site.Ready.Endpoint, "SKERRY_TOKEN=" + site.Ready.Token, "SKERRY_DOCKER_BINDS=copy", full})
			for _, s := range slices.Concat(fixedScripts(t, users, "copy"), generatedScripts(users, "copy")) {
				if !coldtest.Incomplete(owner, "box:latest", coldtest.Borrower) { // an export or a diff completes it
					another := image(t).With(t, imagetest.Text("etc/first-script", 0o644, s.name))
					owner.Upload(coldtest.Lender, "box:latest", another)
					shell.Run("docker", "run", "--rm", "box", "true")
				}
				coldtest.WantIncomplete(owner, "box:latest", coldtest.Borrower)
				t.Run(s.name, func(t *testing.T) { s.compare(t, docker.result(t, s), shell.In(t)) })
			}
		})
	}
}
