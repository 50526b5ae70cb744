package docker

import (
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

func TestDockerClientsGetTheirFilesDuringADrain(t *testing.T) {
	t.Parallel()
	s := siteWithCopies(t, dockertest.Root)
	s.Expect(until+`for c in early late; do
			docker run -dq --name $c -v $PWD/$c:/logs $IMAGE sh -c "trap 'echo $c >/logs/out; exit' TERM; touch /up; sleep 1000 & wait"; until_ok docker exec $c ls /up
		done
		skerry runner drain local --background; docker stop early; cat early/out
		skerry runner uncordon local; skerry runner drain local --deadline 0s; docker wait late || true; echo got $(cat late/out); docker cp -q late:/up .`,
		"\nearly\nearly\n", "got late\n")
}

// A copy back needs no instance, so the quota does not delay it.
func TestDockerClientsRepeatAFailedCopy(t *testing.T) {
	t.Parallel()
	s := siteWithCopies(t, dockertest.Root)
	devtest.WriteFile(t, filepath.Join(s.Dir, "task"), until+`quota() { SKERRY_TOKEN=$admin skerry quota set --agent ann --instances $1 >/dev/null; }
		docker run -dq --name job -v $PWD/logs:/logs $IMAGE sh -c "trap 'echo result >/logs/out; exit 0' TERM; touch /up; sleep 1000 & wait"; until_ok docker exec job ls /up
		quota 0; echo mine >logs/out; docker stop job || docker stop job || docker wait job || docker rm job || docker inspect -f '{{.State.ExitCode}}' job
		mv logs/out mine; docker wait job; cat logs/out mine; docker rm job; docker inspect job || docker inspect a/b || true`)
	s.Expect(`admin=$SKERRY_TOKEN SKERRY_TOKEN=`+s.Machines.D.MachinesOf(t, "ann").Token+` skerry docker --name ann -- bash -ec '. ./task 2>&1'`,
		"not copied back", "not copied back", "not copied back", "force the removal", "\n255\n0\nresult\nmine\njob\n", "no such object: job", "no such object: a/b")
}

func TestDockerClientsSpreadAndMigrate(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	l := dockertest.Listen(t, []string{copyBinds, "SKERRY_ENDPOINT=" + a.Ready.Endpoint, "SKERRY_TOKEN=" + a.Ready.Token, "ARCHIVE=" + imagetest.Bash(t).ArchiveFile(t, "own")})
	l.Expect(until+`skerry image load --runner one --name own $ARCHIVE
		docker run -d --name job -v $PWD/logs:/logs own sh -c "trap 'echo result >/logs/out; exit' TERM; touch /up; sleep 1000 & wait"; until_ok docker exec job ls /up
		for _ in $(seq 40); do docker run -d -l more -v $PWD/shared:/shared own sleep 1000; done >/dev/null
		skerry instance list | grep -ow 'one\|two' | sort -u; docker rm -f $(docker ps -qf label=more) >/dev/null
		skerry runner drain one --migrate --deadline 0s; docker wait job || true; echo got $(cat logs/out)
		docker start job; docker exec job cat /logs/out`, "one\ntwo\n", "got result\njob\nresult\n")
}

func TestDockerClientsKeepTheirMountsAfterAMove(t *testing.T) {
	t.Parallel()
	a := devtest.NewApartWith(t, "", "binds: {trees: [/]}\n", "one", "two")
	l := dockertest.Listen(t, []string{"SKERRY_DOCKER_BINDS=mount", "SKERRY_ENDPOINT=" + a.Ready.Endpoint, "SKERRY_TOKEN=" + a.Ready.Token, "ARCHIVE=" + imagetest.Bash(t).ArchiveFile(t, "own")})
	l.Expect(`skerry image load --runner one --name own $ARCHIVE
		docker run --name job -v $PWD/logs:/logs own sh -c 'echo ran >>/logs/out'; docker commit job saved
		skerry runner drain one --migrate --deadline 0s; docker start -a job; docker rm job; cat logs/out
		docker run --rm saved sh -c 'echo /logs/*'`, "ran\nran\n/logs/*\n")
}
