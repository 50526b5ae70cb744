package docker

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/waittest"
)

func TestDockerClientsNeverRunANamesOlderImage(t *testing.T) {
	t.Parallel()
	a, base := devtest.NewApart(t, "runner_grace: 1s\n", "one", "two"), imagetest.Busybox(t)
	version := func(text string) string {
		return base.With(t, imagetest.Text("version", 0o644, text)).ArchiveFile(t, "task:latest")
	}
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + a.Ready.Endpoint, "SKERRY_TOKEN=" + a.Ready.Token, "OLD=" + version("old\n"), "NEW=" + version("new\n")})
	l.Shell(`skerry image load --runner one $OLD; docker tag task old; docker images -q old >id
		skerry image load --runner two $NEW; docker tag task removed`)
	a.Crash("two")
	// The listener would wait 45 s for a runner that has just gone.
	l.Expect(`timeout 40 docker tag $(cat id) byid; docker run --rm byid cat /version; docker rmi removed`, "old\n", "Untagged: removed:latest")
	l.Expect(`timeout -s KILL 3 docker run --rm task cat /version || echo waits
		mkdir context; echo 'FROM task' >context/Dockerfile; fails skerry image build context`, "waits\n", `only on runner "two"`)
	l.Shell(`docker image inspect task >inspected 2>&1 &`)
	waittest.Until(t, "the listener's warning", func() bool { return strings.Contains(l.Log.String(), "calls wait for up to --lease") })
	a.Nodes["two"].Start()
	l.Expect(`docker run --rm task cat /version; fails docker image inspect removed`, "new\n", "No such image: removed")

	const want = "Loaded image: task:latest"
	if got := l.Shell(`docker tag task extra; docker load -qi $NEW`); got != want {
		t.Errorf("docker load printed %q, want %q", got, want)
	}
}
