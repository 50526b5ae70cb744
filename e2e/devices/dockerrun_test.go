package devices

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
)

// ascendOptions are what the quick starts of vllm-ascend and CANN pass besides the chips.
const ascendOptions = `ascend=(--device=/dev/{davinci_manager,devmm_svm,hisi_hdc})
	for p in /usr/local/{dcmi,bin/npu-smi,Ascend/driver/{lib64/,version.info}} /etc/ascend_install.info; do ascend+=(-v $p:$p); done
	`

// cannSite has the image cann. The clients' user could not create the driver's paths, so an attempt fails the test.
func cannSite(t *testing.T) dockertest.Site {
	root, config := ascendSite(t)
	s := dockertest.Config{Users: dockertest.RootDaemon, Runner: config, Env: []string{"SITE=" + root}}.Start(t)
	s.Machines.D.AwaitChips(t, "fff")
	s.Shell(`printf '%s\n' "FROM $IMAGE" 'RUN echo export TOOLKIT=set >/set_env.sh' 'ENV ASCEND_VISIBLE_DEVICES=0-7' \
		'ENTRYPOINT ["bash", "-c", "source /set_env.sh && exec \"$@\"", "--"]' >Dockerfile; docker build -t cann .`)
	return s
}

//skerry:test needs=docker
func TestDockerClientsRunAscendQuickStarts(t *testing.T) {
	t.Parallel()
	s := cannSite(t)
	s.Expect(ascendOptions+`echo 'echo $TOOLKIT $(npu-smi info | grep -c OK) $ASCEND_RT_VISIBLE_DEVICES $(cat '$SITE'/driver/version.info) >/cache/out' |
		docker run --rm -i --shm-size=1g --device /dev/davinci7 "${ascend[@]}" -v $PWD/cache:/cache -p 8000 cann bash 2>err; echo "$(cat cache/out err)."
		docker run --rm cann sh -c 'echo /dev/davinci*'
		for selected in 1 4,5; do
			docker run --rm -e ASCEND_VISIBLE_DEVICES=4,5 -e ASCEND_RT_VISIBLE_DEVICES=$selected cann sh -c 'echo /dev/davinci? $ASCEND_RT_VISIBLE_DEVICES'
		done
		echo 'npu-smi info' | docker run --rm -i --gpus 1 $IMAGE bash | grep -c OK
		fails docker run --rm --device /dev/nvidia0 cann true`,
		"set 1 0 Version=24.1.\n/dev/davinci*\n/dev/davinci1 /dev/davinci3 1\n/dev/davinci1 /dev/davinci3 0,1\n1\n", "nvidia")
}

//skerry:test needs=docker
func TestDockerClientsHoldAndAwaitChips(t *testing.T) {
	t.Parallel()
	s := cannSite(t)
	s.Expect(`until_ok() { for _ in {1..600}; do "$@" && return; sleep 0.1; done; false; }
		queued() { [ "$(skerry status --json | grep -c '"waitingFor".*devices')" = $1 ]; }
		c=$(docker run -d --gpus 2 cann sleep infinity)
		docker exec -u app $c npu-smi info | grep -c OK
		docker exec $c sh -c '(until [ -e /go ]; do sleep 0.1; done; npu-smi info >/dev/shm/later) >/dev/null 2>&1 &'
		docker exec $c touch /go; until_ok docker exec $c grep -q OK /dev/shm/later; docker commit $c saved >/dev/null
		next=$(docker create --gpus 2 cann sh -c 'cat /Dockerfile && npu-smi info'); docker cp -q Dockerfile $next:/
		docker start $next & until_ok queued 1; kill -9 $!; until_ok queued 0
		until_ok sh -c "docker inspect $next | grep -q 'given up'"
		docker start -a $next >out & until_ok queued 1
		docker kill $c >/dev/null; wait $!; echo next $(grep -c OK out)`, "2\n", "next 2")
}

//skerry:test needs=docker
func TestDockerClientsComposeWithChips(t *testing.T) {
	t.Parallel()
	s := cannSite(t)
	s.Expect(`cat >compose.yaml <<END
services:
  model:
    image: cann
    command: sleep infinity
    ipc: host
    privileged: true
    devices: [/dev/davinci0, /dev/davinci_manager]
    volumes: ["/usr/local/dcmi:/usr/local/dcmi", {type: bind, source: /etc/hccn.conf, target: /etc/hccn.conf}]
    healthcheck: {test: "npu-smi info | grep OK", interval: 200ms}
END
		skerry docker --ignore-privileged --binds copy -- sh -ec 'docker compose -p a up --wait; docker compose -p a exec --privileged model grep CapEff /proc/self/status' 2>&1
		skerry docker --chips exec -- sh -ec 'for i in 1 2; do docker exec $(docker run -d -e ASCEND_VISIBLE_DEVICES=0-1 cann sleep infinity) npu-smi info; done | echo shared $(grep -c OK)'`,
		"does not apply --privileged", "a80425fb", "shared 4")
	s.Machines.D.AwaitChips(t, "fff")
}

//skerry:test needs=docker
func TestDockerClientsRunCUDA(t *testing.T) {
	t.Parallel()
	for name, config := range map[string]string{"native": nativeNvidia, "CDI": cdiNvidia} {
		t.Run(name, func(t *testing.T) {
			root, wrapper := nvidiaSite(t)
			fill := strings.NewReplacer("@", root, "LIB", "/opt/nvidia/lib").Replace
			devtest.WriteFile(t, root+"/cdi/nvidia.yaml", fill(nvidiaSpec))
			d := devtest.NewUnder(t, wrapper, []string{"--runner-config", devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", fill(config))})
			d.AwaitChips(t, "f")
			m := d.MachinesOf(t, "ann")
			m.Load("box", imagetest.Bash(t))
			l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + d.Ready.Endpoint, "SKERRY_TOKEN=" + m.Token, "INIT=" + root + "/bin/cuda-init libcuda.so.1"})
			l.Expect(`printf 'FROM box\nENV NVIDIA_VISIBLE_DEVICES=all' >Dockerfile; docker build -t cuda .
				docker run --rm cuda sh -c 'echo /dev/nvidia*'
				docker run --rm --runtime nvidia cuda $INIT
				docker run --rm --device=/dev/nvidia{5,ctl,-uvm} --mount type=bind,src=/usr/bin/nvidia-smi,dst=/usr/bin/nvidia-smi cuda $INIT
				echo 'services: {a: {image: cuda, command: sleep 1000, environment: [NVIDIA_VISIBLE_DEVICES=2]}}' >compose.yaml
				docker compose -p a up -d >&2; docker compose -p a exec a $INIT; docker compose -p a down >&2`, "/dev/nvidia*\n0\n0\n0")
		})
	}
}
