package docker

import (
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsApplyOptions(t *testing.T) {
	t.Parallel()
	for _, users := range []dockertest.Users{dockertest.Root, dockertest.OneID} {
		t.Run(string(users), func(t *testing.T) {
			applyOptions(t, dockertest.Config{Users: users, Runner: "limits: {open_files: 500}"}.Start(t))
		})
	}
}

func TestDockerClientsGetGroupsAndCPUShares(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("needs root, for a range of ids")
	}
	s := dockertest.New(t, "", nil)
	s.Expect(`docker run -d --name box -u 5:6 --group-add root --group-add 77 --cpu-shares 512 $IMAGE sleep 1000; docker exec box id -G`, "\n6 0 77\n")
	s.Machines.D.RequireCgroups()
	weight := s.Shell(`id=$(docker inspect -f '{{.NetworkSettings.SandboxID}}' box)
		find /sys/fs/cgroup \( -path "*/$id/cpu.shares" -o -path "*/$id/cpu.weight" \) -printf '%f=' -exec cat {} + || true # other cgroups come and go`)
	if weight != "cpu.shares=512" && weight != "cpu.weight=50" {
		t.Errorf("got %q", weight)
	}
}

func TestDockerClientsLearnWhatARunnerCannotEnforce(t *testing.T) {
	t.Parallel()
	s := dockertest.Config{Users: dockertest.OneID}.Start(t)
	s.Expect(`docker run -d --name box --pids-limit 50 --cpus 1 --security-opt no-new-privileges $IMAGE sleep 1000
		skerry instance show $(docker inspect -f '{{.NetworkSettings.SandboxID}}' box)`, "not enforced", "cpus: ", "maxProcesses: ", "noNewPrivileges: ")
	s.Stop()
	devtest.WantTexts(t, s.Log.String(), "--pids-limit is not fully enforced", "--cpus is not", "--security-opt no-new-privileges is not")
}

func applyOptions(t *testing.T, s dockertest.Site) {
	s.Expect(`docker pull -q $IMAGE
		caps() { docker run --rm "$@" $IMAGE awk '/CapEff|CapBnd/ { printf "%s ", substr($2, 9) }' /proc/self/status; }
		caps --cap-drop ALL; caps --cap-drop all --cap-add kill; caps --cap-drop CHOWN --cap-add CHOWN
		caps --cap-add ALL --cap-drop CHOWN; caps --cap-drop CHOWN -u app
		fails docker create --cap-drop wrong $IMAGE true; fails docker run --rm --group-add wrong $IMAGE true
		fails docker run --rm --read-only $IMAGE touch /x`,
		"00000000 00000000 00000020 00000020 a80425fb a80425fb a80425fa a80425fa 00000000 a80425fa ", "unknown capability", `no group "wrong"`, "Read-only")
	s.Expect(`c=$(docker run -d --cap-drop ALL --ulimit nofile=99:9999 --ulimit fsize=0 --ulimit locks=1 $IMAGE sleep 1000)
		docker exec $c sh -c 'echo $(ulimit -Sn; ulimit -Hn) >/dev/stdout; mkdir -m 0 /closed'
		echo copied >f; docker cp -q f $c:/closed/; docker cp $c:/closed/f - | tar xO; fails docker exec $c cat /closed/f`,
		"99 500\ncopied\n", "Permission denied")
	s.Expect(`echo quiet $(docker run --rm --read-only --cap-drop ALL --ulimit memlock=-1 --group-add 7 --cpu-shares 512 \
		--log-driver none --blkio-weight 10 --memory-reservation 9m --security-opt label=disable -p 0.0.0.0::80 $IMAGE true 2>&1).`, "quiet .")
	s.Stop()
	devtest.WantTexts(t, s.Log.String(), "BlkioWeight", "LogConfig", "SecurityOpt", "label=disable", "127.0.0.1")
}

func TestDockerClientsGetDockersVariables(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "network: {policies: {open: {allow: [a.example], public: true}}}", nil)
	s.Expect(`printf 'FROM scratch\nCOPY --from=%s / /\nRUN echo "step [$LANG$USER$PYTHONUNBUFFERED]"' $IMAGE >Dockerfile
		skerry image build . 2>&1; docker build -t bare . 2>&1
		names() { echo names $("$@" env | cut -d= -f1 | sort).; }
		names docker run --rm --cpus 1 -m 256m bare; names docker run --rm -t -e LANG=C bare
		names docker exec $(docker run -d bare sleep 1000); echo reaper off: $TESTCONTAINERS_RYUK_DISABLED`,
		"step [C.UTF-8root1]", "step []", "names HOME HOSTNAME PATH.\nnames HOME HOSTNAME LANG PATH TERM.\nnames HOME HOSTNAME PATH.\nreaper off: true")
	s.Expect(`echo '{"proxies": {"default": {"httpProxy": "http://proxy.example:1"}}}' >~/.docker/config.json
		skerry docker --network open -- docker run bare sh -c 'echo $http_proxy' 2>&1
		skerry docker --network open -- docker --config ~/.docker run bare true 2>&1`,
		"config.json do not apply", "\nhttp://127.0.0.1:", "replaces the proxy")
}
