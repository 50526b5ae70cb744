package docker

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

func TestDockerClientsNeverRunANamesOlderImage(t *testing.T) {
	t.Parallel()
	a, base := devtest.NewApart(t, "runner_grace: 1s\n", "one", "two"), imagetest.Busybox(t)
	version := func(text string) string {
		return base.With(t, imagetest.Text("version", 0o644, text)).ArchiveFile(t, "task:latest")
	}
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + a.Ready.Endpoint, "SKERRY_TOKEN=" + a.Ready.Token, "OLD=" + version("old\n"), "NEW=" + version("new\n")})
	l.Shell(`skerry image load --runner one $OLD; skerry image load --runner two $NEW`)
	a.Crash("two")
	l.Expect(`timeout -s KILL 3 docker run --rm task cat /version || echo waits
		mkdir context; echo 'FROM task' >context/Dockerfile; fails skerry image build context`, "waits\n", `only on runner "two"`)
	a.Nodes["two"].Start()
	l.Expect(`docker run --rm task cat /version`, "new\n")

	const want = "Loaded image: task:latest"
	if got := l.Shell(`docker tag task extra; docker load -qi $NEW`); got != want {
		t.Errorf("docker load printed %q, want %q", got, want)
	}
}
