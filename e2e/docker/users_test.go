package docker

import (
	"fmt"
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsOfAnOrdinaryUser(t *testing.T) {
	t.Parallel()
	for _, users := range []dockertest.Users{dockertest.RootDaemon, dockertest.OneID} {
		t.Run(string(users), func(t *testing.T) {
			s := dockertest.Config{Users: users}.Start(t)
			s.Expect(`docker network create own
				docker run --rm --network own -v $PWD:/out $IMAGE touch /out/result
				stat -c owner=%u result`, fmt.Sprintf("owner=%d\n", s.UID))
		})
	}
}
