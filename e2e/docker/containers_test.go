package docker

import (
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// until repeats a command until it succeeds.
const until = `until_ok() { for _ in $(seq 600); do "$@" >/dev/null 2>&1 && return; sleep 0.1; done; "$@"; }; `

func TestDockerClientsRunContainers(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	s.Expect(`docker run --rm -q -e a.b=c -w /new -u app $IMAGE awk 'BEGIN { print ENVIRON["a.b"]; system("pwd; id -un") }'
		fails docker run --rm $IMAGE sh -c 'echo out; exit 3'; fails docker run --rm $IMAGE nothing; fails docker run --rm $IMAGE /etc
		echo in | docker run --rm -i $IMAGE cat; docker run --rm -t $IMAGE tty; echo left $(docker ps -aq).`,
		"c\n/new\napp\n3 out\n127 ", "126 ", "in\n/dev/pts/", "left .")
	s.Expect(until+`docker run -d --name one --label a=b -p 80 $IMAGE sh -c 'trap "echo bye; exit 0" TERM; seq 3; httpd -h /etc; sleep 1000 & wait'
		fails docker create --name one $IMAGE true; fails docker rm one
		until_ok curl -f $(docker port one 80)/hostname
		head -c 3000000 /dev/urandom >big; docker exec -i one cat <big | cmp - big
		fails docker exec one sh -c 'kill -9 $$'; fails docker exec one nothing
		docker pause one; fails docker exec one true; docker unpause one; docker rename one two
		docker ps --filter label=a=b --filter name=^two --format '{{.Names}} {{.State}}'; docker stats --no-stream --format '{{.MemUsage}}' two
		docker cp -q big two:/; docker stop two; docker wait two; docker logs --tail 2 two
		docker cp -q two:/big back; cmp big back; docker commit two saved:1; docker run --rm saved:1 wc -c /big
		docker start two; docker kill two; docker inspect -f '{{.State.Status}} {{.State.ExitCode}}' two; docker rm two
		docker events --since 1 --until $(date +%s.%N) --filter container=two --filter event=die --filter event=destroy --format '{{.Action}}'`,
		"already in use", "container is running", "137 ", "127 ", "is paused", "two running\n", "iB / ", "two\n0\n3\nbye\n", "3000000 /big", "exited 137\n", "die\ndie\ndestroy\n")
	s.Expect(until+`docker run -d --name again --restart on-failure:2 $IMAGE sh -c 'echo try; exit 4' >/dev/null
		until_ok sh -c 'docker ps -qf name=again -f status=exited | grep .'; docker wait again; docker logs again; docker rm again`, "4\ntry\ntry\ntry\nagain")
	s.Machines.D.RequireCgroups()
	s.Expect(`fails docker run --name big -m 32m $IMAGE dd if=/dev/zero of=/dev/null bs=200M count=1; docker inspect -f '{{.State.OOMKilled}}' big`, "137 ", "true")
}

func TestDockerClientsAreRefusedOrWarned(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "network: {policies: {open: {allow: [a.example], public: true}, private: {allow: [b.example]}}}", nil)
	s.Expect(`for option in --privileged --{pid,uts,userns}=host --device=/dev/null -v=$PWD/docker.sock:/s; do fails docker create $option $IMAGE true; done
		docker run --rm -q --cap-add SYS_ADMIN --sysctl net.core.somaxconn=99 $IMAGE grep CapEff /proc/self/status 2>&1
		echo plain $(docker run --rm --init $IMAGE true 2>&1).; stat -c %a ${DOCKER_HOST#unix://}`,
		"--privileged", "--ignore-privileged", "--pid host", "--uts host", "--userns host", "--device /dev/null", "Docker socket", "SYS_ADMIN", "Sysctls", "00000000a80425fb", "plain .\n600")
	s.Expect(`fails docker run --rm -v $PWD:/w:ro $IMAGE touch /w/f
		SKERRY_TOKEN=`+s.Machines.D.MachinesOf(t, "ann").Token+`
		fails skerry docker --runner wrong -- true; fails skerry docker --network private -- true; skerry docker --runner local --network open -- echo ran`,
		"Read-only file system", "--runner: ", "one of: local\n", "--network: ", "one of: none, open\n", "ran")
}

func TestDockerClientsMountAndLease(t *testing.T) {
	t.Parallel()
	shared := t.TempDir()
	s := dockertest.New(t, fmt.Sprintf("volumes: {shared: {path: %q, projects: ['*']}}\n", shared), []string{"--fake-npus", "1"})
	s.Expect(`mkdir work; echo in >work/in; echo x >work/gone
		docker run --rm -q -v $PWD/work:/w -v /w/own --tmpfs /t $IMAGE sh -c 'cp /w/in /w/out; rm /w/gone; touch /w/own/x /t/x'; find work -type f | sort
		c=$(docker run -d -v $PWD/work:/w $IMAGE sleep 1000); echo later >work/in; docker exec $c cp /w/in /w/out; cat work/out
		docker run --rm -v kept:/v $IMAGE sh -c 'echo kept >/v/f'; skerry docker -- docker run -v kept:/v $IMAGE cat /v/f
		docker volume rm kept; docker run --rm -v kept:/v $IMAGE sh -c 'echo $(ls /v) empty'`, "work/in\nwork/out\nlater\nkept\nkept\nempty")
	s.Expect(`cd `+shared+`; chmod 755 .; mkdir sub; c=$(docker run -d -v $PWD/sub:/s:ro $IMAGE sh -c 'until cat /s/live 2>&-; do sleep 0.1; done'); echo live >sub/live; docker logs -f $c`, "live")
	s.Expect(`a=$(docker run -d --gpus 1 $IMAGE sleep 1000); b=$(docker run -d --device ascend.example/npu=1 $IMAGE tail -f /dev/null)
		for c in $a $b; do docker exec $c ls /dev/fakenpu0; done; docker run --rm --gpus all $IMAGE ls /dev/fakenpu0`, strings.Repeat("/dev/fakenpu0\n", 3))
}

func TestDockerClientsCompose(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	devtest.WriteFile(t, filepath.Join(s.Dir, "compose.yaml"), `name: task
services:
  web:
    image: $IMAGE
    command: sh -c 'echo page >/www/index.html; exec httpd -f -h /www'
    volumes: ["site:/www"]
    healthcheck: {test: "wget -qO- localhost", interval: 100ms, retries: 600}
  side: {image: $IMAGE, command: sleep 1000, network_mode: "service:web"}
  app:
    image: $IMAGE
    command: sleep 1000
    init: true
    volumes: ["site:/site:ro"]
    extra_hosts: ["own.test=127.0.0.1"]
    depends_on: {web: {condition: service_healthy}}
volumes: {site: {}}
`)
	s.Expect(`docker compose up --wait; docker compose exec -T app sh -c 'wget -qO- web; cat /site/index.html; grep -c own.test /etc/hosts'
		docker compose exec -T side wget -qO- localhost; docker compose cp app:/site/index.html .; cat index.html
		docker compose ps web --format '{{.Health}}'; docker compose down --volumes
		echo left $(docker ps -aq; docker volume ls -q; docker network ls -qf type=custom).`, "page\npage\n1\npage\npage\nhealthy\nleft .")
	wantNoInstance(s)
}

func wantNoInstance(s dockertest.Site) {
	s.T.Helper()
	if list := devtest.Succeed(s.T, s.Machines.API().ListInstances, &skerryv1.ListInstancesRequest{}); list.Total > 0 {
		s.T.Errorf("instances are left: %v", list)
	}
}

func TestDockerClientsPythonSDK(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	s.Python("testdata/journey.py")
	s.Python("testdata/details.py")
	wantNoInstance(s)
}

func TestDockerClientsAsACommand(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	s.Expect(`docker pull -q $IMAGE; fails skerry docker -- sh -c 'docker run -d $IMAGE sleep 1000 >/dev/null; exit 7'; fails skerry docker --name test`, "7 skerry: 1 container; none was hit by the cluster\n125 ", "already running")
	wantNoInstance(s)
	// The next listener cleans up after one that was killed.
	s.Expect(`fails skerry docker -- sh -c 'docker run -d $IMAGE sleep 1000; kill -9 $PPID'; skerry instance list; skerry docker -- true`, "137 ", "running")
	wantNoInstance(s)
}

func TestDockerClientsAfterARestart(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	address := suitetest.FreeAddress(t)
	s.Expect(`docker run -d --name web -p `+address+`:80 $IMAGE httpd -f -h /etc; docker run -d --name ends $IMAGE sleep 1000
		docker tag $IMAGE own; fails docker run --network nope own true`, "network nope not found")
	ends := s.Machines.Adopt(s.Shell(`docker inspect -f '{{.NetworkSettings.SandboxID}}' ends`))
	s.Kill()
	ends.Halt()
	other, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	other.Close()
	s.Expect(until+`until_ok curl -f `+address+`/hostname; docker wait ends || true; docker inspect -f '{{.State.ExitCode}} {{.State.FinishedAt}}' ends`,
		"137 "+ends.Get().Stopped.AsTime().Format(time.RFC3339Nano))
}
