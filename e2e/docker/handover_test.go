package docker

import (
	"fmt"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

func TestDockerClientsKeepTheirWorkWhenAPilotEnds(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	_, token := s.Agent("ann")
	l := dockertest.Listen(t, []string{copyBinds, "SKERRY_ENDPOINT=" + s.Ready.Endpoint, "SKERRY_TOKEN=" + token}, "--runner", "cpu", "--lease", "1m")
	l.Run("skerry", "image", "load", "--name", "own", imagetest.Bash(t).ArchiveFile(t, "own"))
	config := ""
	if limit := suitetest.Size(0, 150); limit > 0 { // the full test waits for a real time limit
		config = fmt.Sprintf("pilot: {expires: '%d', handover: 1m}\n", time.Now().Unix()+int64(limit))
	}
	first := s.Pilot("cpu", config)
	l.Shell(until + `docker network create net
docker run --name early own sh -c 'echo early log; echo layer >/file; exit 3' || true
docker run --rm -v unused:/v own sh -c 'echo unused >/v/f; ln /v/f /v/link; chmod 640 /v/f; chown 70:71 /v /v/f'
for c in db app; do
docker run -d --name $c --network net -v data:/data -v $PWD/$c:/logs own sh -c \
"trap 'echo $c bind >/logs/out; echo $c >>/data/$c; echo $c cut; exit 0' TERM; echo $c log; touch /dev/shm/up; sleep 1000 & wait"
until_ok docker exec $c ls /dev/shm/up
done`)
	if config == "" {
		s.EndPilot(first, "TIME_LIMIT", false)
	}
	l.Shell("docker wait db || true")
	s.AwaitEnd(first, "TIME_LIMIT")
	s.Nodes["store"].Kill()
	s.Nodes["store"].Start()
	l.Expect(`for c in db app; do fails docker wait $c; docker logs $c; cat $c/out; done; docker wait early; docker logs early
docker inspect -f '{{.State.Error}}' db; skerry instance list | grep -c store; docker volume ls -q`,
		"(pilot_ended)", "db log\ndb cut\ndb bind\n", "(pilot_ended)", "app log\napp cut\napp bind\n3\nearly log\n", "(pilot_ended)", "\n3\ndata\nunused\n")

	l.Expect(`fails skerry instance resume $(docker inspect -f '{{.NetworkSettings.SandboxID}}' db)`, "use docker start")
	next := startJob(l, `docker run --rm -v data:/data own cat /data/db /data/app; echo passed`)
	s.AwaitDemand("cpu", 0, 1)
	second := s.Pilot("cpu", "")
	next.await("db\napp\n")
	next.finish()
	l.Expect(until+`docker run --rm -v unused:/v own sh -c 'cat /v/link; stat -c "%u:%g %a %h" /v/f; stat -c %u /v'; docker cp -q early:/file .; cat file
docker start db app; until_ok docker exec db ls /dev/shm/up; docker exec app sh -c 'cat /logs/out; nslookup -type=a db | grep -c Name'; docker logs db`,
		"unused\n70:71 640 2\n70\nlayer\n", "app bind\n1\ndb log\ndb cut\ndb log\n")
	s.Retire(second)
	third := s.Pilot("cpu", "")
	l.Expect(`docker rm -f app; docker run --name last -v data:/data own cat /data/db`, "app\ndb\ndb\n")

	// I11: a pilot saves nothing while the coordinator is down.
	s.Head.Kill()
	s.Nodes[third].Kill()
	s.Head.Start()
	s.Eventually("the coordinator is back", func() bool { return s.Pool("cpu") != nil })
	s.EndPilot(third, "NODE_FAIL", true)
	s.AwaitEnd(third, "NODE_FAIL")
	l.Expect(`fails docker logs last; fails docker cp last:/data/db .; fails docker run --rm -v data:/data own true`,
		"(runner_lost)", "(runner_lost)", "(files_lost)", `"data" was lost`)
	s.Pilot("cpu", "")
	l.Expect(`docker rm last db; docker volume rm data; docker run --rm -v data:/data -v unused:/v own sh -c 'ls /data; cat /v/f'`, "data\nunused\n")
}

func TestDockerClientsRenewTheirGrantAfterAHandover(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	_, token := s.Agent("ann")
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + s.Ready.Endpoint, "SKERRY_TOKEN=" + token}, "--runner", "cpu")
	l.Run("skerry", "image", "load", "--name", "own", imagetest.Bash(t).ArchiveFile(t, "own"))
	l.Shell("mkdir -p tree/mounted copied; echo one >tree/mounted/f; echo copy >copied/f")
	config := "binds: {trees: [" + l.Dir + "/tree]}\n"
	first := s.Pilot("cpu", config)
	l.Expect("docker run --name job -v $PWD/tree/mounted:/m -v $PWD/copied:/c own cat /m/f /c/f", "one\ncopy\n")
	s.Retire(first)
	s.Pilot("cpu", config)
	l.Expect("mv tree/mounted tree/old; mkdir tree/mounted; echo two >tree/mounted/f; docker start -a job", "two\ncopy\n")
}
