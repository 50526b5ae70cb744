package docker

import (
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsUpdateLimits(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "resources: {max_memory: 1GiB}", nil)
	s.Machines.D.RequireCgroups()
	const define = `use() { docker exec box dd if=/dev/zero of=/dev/null bs=100M count=1; }
		fork() { docker exec box sh -c 'f() { [ $1 = 0 ] || { (f $(($1 - 1))) && true; }; }; f 30'; }
		quota() { find /sys/fs/cgroup -path "*/$(docker inspect -f '{{.NetworkSettings.SandboxID}}' box)/*" \( -name cpu.max -o -name cpu.cfs_quota_us \) -exec cat {} + || true; }
		`
	const limited = `fails use; fails fork; quota; docker exec box echo no fault; docker inspect -f '{{.HostConfig.Memory}}' box`
	want := []string{"137 ", "can't fork", "\n90000", "no fault\n67108864\n"}
	s.Expect(define+`docker run -d --name box $IMAGE sleep 1000; use; fork
		docker pause box; docker update -m 64m --cpus 0.9 --pids-limit 20 box; docker unpause box;`+limited, want...)
	s.Expect(`fails docker update -m 2g box; docker update --cpuset-cpus 0 box`, "max_memory", "does not apply the option CpusetCpus")
	s.Kill()
	s.Machines.D.Kill()
	s.Machines.D.Start()
	s.Start()
	s.Expect(define+`docker restart box;`+limited, want...)
	s.Shell(define + `docker update -m 512m --pids-limit -1 box; use; fork`)
}

func TestDockerClientsUpdateAndListProcessesWithOneID(t *testing.T) {
	t.Parallel()
	s := dockertest.Config{Users: dockertest.OneID}.Start(t)
	s.Expect(`docker run -dt --name box $IMAGE sleep 1000; docker top box -o pid,ppid,user,tty,args | xargs
		fails docker update -m 64m box; docker inspect -f 'has {{.HostConfig.Memory}}' box
		docker stop box; docker update -m 64m box; docker start box; docker exec box cat /sys/fs/cgroup/memory.max
		fails docker exec box dd if=/dev/zero of=/dev/null bs=128M count=1000`,
		"COMMAND 1 0 root pts/0 sleep 1000\n", "stop it first", "has 0\n", "\n67108864\n137")
	s.Expect(`docker run $IMAGE dd if=/dev/urandom of=/f bs=1M count=3; docker container prune -f`, "reclaimed space: 3.", "MB")
}

func TestDockerClientsNoticeAnArchiveThatIsCutOff(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	// The file is larger than all buffers on the way, so the runner is still reading.
	s.Expect(`docker run --name box $IMAGE sh -c 'truncate -s 100M /a; touch /z'
		{ docker export box || echo failed >result; } | { head -c 1; docker rm box; cat; } >/dev/null; cat result
		echo text | fails docker import -
		seq 9999 >f; tar cf f.tar f; head -c 2048 f.tar | fails docker import - cut; fails docker save -o out $IMAGE cut; test ! -e out`,
		"failed\n", "tar archive", "No such image: cut")
}

func TestContentsNeedTheOwnersUnrestrictedToken(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "network: {policies: {open: {allow: [a.example]}}}", nil)
	s.Expect(`own=$(skerry token create --agent ann --network open)
		id=$(skerry --token $own instance start --image $IMAGE --network open)
		for flags in '--agent ann --network open' '--agent ann --network open --deny-tool run_shell' '--agent ann' '--agent bob --network open'; do
			curl -s -o /dev/null -w '%{http_code} ' -H "Authorization: Bearer $(skerry token create $flags)" -H 'Content-Type: application/json' \
				-d '{"instanceId": "'$id'"}' $SKERRY_ENDPOINT/skerry.v1.ContentService/ListInstanceProcesses
		done; skerry --token $own instance stop $id`, "200 403 403 404")
}

func TestDockerClientsBuildWithHostsAndNetworks(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	s.Expect(`printf 'FROM %s\nRUN echo saw $(grep own.test /etc/hosts | cut -f1). >&2' $IMAGE >Dockerfile
		docker build -t app --add-host own.test=127.0.0.7 --add-host h:host-gateway . 2>&1; fails docker run --rm app grep own.test /etc/hosts
		DOCKER_BUILDKIT=0 docker build --add-host own.test:127.0.0.8 .; fails docker build --add-host own.test .
		echo '{services: {app: {build: {context: ., extra_hosts: [own.test=127.0.0.9, "own.test=::1"]}}}}' >compose.yaml; docker compose -p p build
		docker network create net; docker run -d --name web --network net $IMAGE sleep 1000; docker exec web httpd -h /etc
		printf 'FROM app\nRUN wget -qO- web/os-release' | docker build --network net - 2>&1`,
		"cannot reach host-gateway", "\nsaw 127.0.0.7.", "\x1b[91msaw 127.0.0.8.", "has no IP address", "saw 127.0.0.9 ::1.", "ID=imagetest")
}
