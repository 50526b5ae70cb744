package docker

import (
	"fmt"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/suitetest"
)

func TestDockerClientsFinishProjectsWhoseDatabasesHaveEveryPlace(t *testing.T) {
	t.Parallel()
	places := suitetest.Size(3, 8)
	s := dockertest.New(t, fmt.Sprintf("instances: {max: %d, reserve_percent: 0}", places), nil)
	devtest.WriteFile(t, filepath.Join(s.Dir, "compose.yaml"), `services:
  db: {image: $IMAGE, command: sleep 1000}
  app: {image: $IMAGE, command: sleep 1000, depends_on: [db]}
`)
	s.Expect(fmt.Sprintf(`projects=$(seq -f p%%g %d)
		for p in $projects; do docker compose -p $p up -d db; done
		for p in $projects; do { docker compose -p $p up -d && docker compose -p $p down -t 0 && echo $p >>finished; } & done
		wait; echo finished $(wc -l <finished).`, places), fmt.Sprintf("finished %d.", places))
}
