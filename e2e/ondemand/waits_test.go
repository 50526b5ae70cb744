package ondemand

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/coldtest"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// holdLender lets reads wait until the result is called. After KeepSuspendedRunners, sandboxes can still start.
func (s *site) holdLender() (release func()) {
	pid := s.Nodes[lender].Cmd.Process.Pid
	waittest.Freeze(s.T, pid)
	return func() { s.owner.Check(syscall.Kill(pid, syscall.SIGCONT)) }
}

// wantWait checks that a list of suspicions has a long wait, and whether its end looks like a deadline.
func wantWait(t *testing.T, all []*skerryv1.Suspicion, deadline bool) {
	t.Helper()
	if !slices.ContainsFunc(all, func(s *skerryv1.Suspicion) bool { return s.Cause == ending.ImageWait && s.Deadline == deadline }) {
		t.Errorf("want a long wait, with the deadline %v: %v", deadline, all)
	}
}

// wantLateTimeout is for a command that reaches its own time limit while it waits.
func (s *site) wantLateTimeout(id string) {
	s.T.Helper()
	wantWait(s.T, s.wantCause(id, ending.Timeout, "").Verdict.Suspicions, true)
}

func TestI12AWaitOnlyAnnotatesAResult(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	s.KeepSuspendedRunners()
	x := s.startCold(borrower)
	defer s.holdLender()()
	for n, c := range []struct {
		code     int32
		deadline bool
	}{{3, false}, {0, false}, {124, true}} {
		script := fmt.Sprintf("timeout -s KILL 3 cat /data/%d; exit %d", n, c.code)
		for _, id := range []string{s.begin(x.Options(), script), s.begin(s.withImage(), script)} {
			e := s.owner.Wait(t, id)
			if v := e.Verdict; v.Owner != ending.Task || v.GetExitCode() != c.code || (e.State == skerryv1.StateCompleted) != (c.code == 0) {
				t.Errorf("want the task's exit code %d: %v", c.code, e)
			}
			wantWait(t, e.Verdict.Suspicions, c.deadline)
		}
		wantWait(t, x.Get().Suspicions, c.deadline)
	}
	wantFault(x, "")
}

func TestI12TheStopOfAServiceIsNoDeadline(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	s.KeepSuspendedRunners()
	s.startCold(borrower)
	start := func(script, signal string) devtest.Machine {
		spec := &skerryv1.InstanceSpec{Image: s.image, Main: &skerryv1.MainProcess{Cmd: []string{"sh", "-c", script}, StopSignal: signal}}
		return s.running(devtest.Succeed(t, s.ann.API().StartInstance, &skerryv1.StartInstanceRequest{Runner: borrower, Spec: spec}).Instance)
	}
	const idle = "trap 'exit 0' TERM; sleep 1000 & wait"
	defer s.holdLender()()
	job, service, host := start("cat /data/0 & "+idle, "SIGKILL"), start("cat /data/0 & "+idle, "SIGTERM"), start(idle, "SIGKILL")
	s.wantOutput(s.begin(host.Options(), "timeout -s KILL 4 cat /data/1; true"), "")
	for _, c := range []struct {
		x        devtest.Machine
		code     int32
		deadline bool
	}{{job, 137, true}, {service, 0, false}, {host, 137, false}} {
		c.x.Halt()
		in := c.x.Get()
		if in.Fault != nil || in.EndOwner != ending.Caller || in.GetExitCode() != c.code {
			t.Errorf("want the caller's stop, with the exit code %d: %v", c.code, in)
		}
		wantWait(t, in.Suspicions, c.deadline)
	}
}

// withUnreadableFile returns a shell for which a read of /data/0 waits for five minutes, because no source has that file.
func withUnreadableFile(t *testing.T) *dockertest.Listener {
	s := newSite(t, coldtest.OneID, "")
	s.startCold(borrower)
	s.damage(lender, 0)
	return dockertest.WithoutListener(t, "SKERRY_ENDPOINT="+s.Ready.Endpoint, "SKERRY_TOKEN="+s.ann.Token)
}

//skerry:test needs=docker
func TestI12DockerClientsGetTheirOwnResultsAfterAWait(t *testing.T) {
	t.Parallel()
	shell := withUnreadableFile(t)
	devtest.WriteFile(t, shell.Dir+"/task", `slow='timeout -s KILL 3 cat /data/0'
		docker run -d --name agent app sleep 1000 >/dev/null
		docker exec agent sh -c "$slow; exit 3"; first=$?
		docker exec agent touch /fixed; second=$?
		docker exec agent test -e /fixed; echo "codes $first $second $?"
		docker rm -f agent
		docker run -d --name service app sh -c "trap 'exit 0' TERM; $slow; touch /up; sleep 1000 & wait" >/dev/null
		until docker cp service:/up up 2>/dev/null; do sleep 0.2; done
		docker stop service; echo "stop $? $(docker wait service)"
		docker run --name job app sh -c "$slow; exit 5"; echo "run $?"
		echo $SKERRY_RUN >run`)
	out := shell.Shell(`skerry docker --fail-on-fault -- sh task 2>&1; echo "exit $?"`)
	devtest.WantInOrder(t, "the run", out, "codes 3 0 0", "stop 0 0", "run 5", "3 containers; none was hit by the cluster",
		"3 waited long", "0 of those", "\n  agent ", "\n  service ", "\n  job ", "image_wait: it waited", "history --suspected --run", "exit 0")
	shell.Expect(`skerry instance history --suspected --fail-on-fault --run $(<run)`, "SUSPECTED", "job", "service", "agent", "image_wait")
	if faults := shell.Shell(`skerry instance history --faults --run $(<run)`); strings.Contains(faults, "in_") {
		t.Errorf("a wait is listed as a fault:\n%s", faults)
	}
}

//skerry:test needs=docker
func TestI12FailOnFaultCountsWaitsThatLookLikeDeadlines(t *testing.T) {
	t.Parallel()
	shell := withUnreadableFile(t)
	devtest.WriteFile(t, shell.Dir+"/task", `late='timeout -s KILL 3 cat /data/0 || exit 124'
		docker run -d --name failed app sleep 1000; docker exec failed sh -c "$late" || echo "exec $?"
		docker run -d --name removed app sleep 1000; docker exec -d removed cat /data/0
		docker run --name main app sh -c "$late" || echo "run $?"
		docker rm -f removed
		mkdir image; printf 'FROM app\nRUN %s\n' "$late" >image/Dockerfile; docker build -t step image || true`)
	out := shell.Shell(`skerry docker --fail-on-fault -- sh -e task 2>&1 || echo "exit $?"`)
	devtest.WantTexts(t, out, "exec 124", "run 124", "code: 124", "none was hit by the cluster", "4 of those may have missed a deadline",
		"\n  failed ", "\n  removed ", "\n  main ", "\n  build step ", "exit 75")
}

//skerry:test needs=docker
func TestI12FailOnFaultCountsDeadlinesThatKillNoCommand(t *testing.T) {
	t.Parallel()
	shell := withUnreadableFile(t)
	devtest.WriteFile(t, shell.Dir+"/task", `slow='timeout -s KILL 3 cat /data/0'
		await() { until docker exec $1 test -e $2; do sleep 0.2; done; }
		health() { until [ $(docker inspect -f '{{.State.Health.Status}}' $1) = $2 ]; do sleep 0.2; done; }
		check='--health-interval 200ms --health-retries 1'

		docker run -d --name abandoned app sleep 1000
		docker exec abandoned sh -c "$slow; touch /waited; until [ -e /left ]; do sleep 0.1; done" & client=$!
		await abandoned /waited; kill -KILL $client; wait $client || true
		docker exec abandoned touch /left
		until skerry exec list --limit 200 | grep -q 'completed.*sh -c'; do sleep 0.2; done

		docker run --name left app sh -c "$slow; echo waited; until [ -e /left ]; do sleep 0.1; done; echo done" >left.log & client=$!
		until grep -q waited left.log; do sleep 0.2; done; kill -KILL $client; wait $client || true
		docker cp left.log left:/left; docker wait left

		docker run --name service app sh -c "trap 'exit 0' TERM; $slow; echo waited; sleep 1000 & wait" >service.log & client=$!
		until grep -q waited service.log; do sleep 0.2; done; kill -KILL $client; wait $client || true
		docker stop service

		docker run -d --name attended app sleep 1000
		docker exec -i attended sh -c "$slow; true" </dev/null

		docker run -d --name unhealthy $check --health-cmd 'cat /data/0' --health-timeout 3s app sleep 1000
		health unhealthy unhealthy; docker exec unhealthy true

		docker run -d --name recovered $check --health-cmd 'test -e /up' --health-start-period 1h --health-start-interval 200ms \
			app sh -c "$slow; touch /up; exec sleep 1000"
		health recovered healthy

		docker run -d --name init --init app sh -c "$slow; touch /up; exec sleep 1000"
		until docker cp init:/up up 2>/dev/null; do sleep 0.2; done; docker stop init`)
	out := shell.Shell(`skerry docker --fail-on-fault -- sh -e task 2>&1 || echo "exit $?"`)
	devtest.WantTexts(t, out, "none was hit by the cluster", "7 waited long", "4 of those may have missed a deadline", "exit 75")
	for name, want := range map[string]bool{"abandoned": true, "left": true, "service": false, "attended": false, "unhealthy": true, "recovered": false, "init": true} {
		_, rest, _ := strings.Cut(out, "\n  "+name+" ")
		line, _, _ := strings.Cut(rest, "\n")
		if strings.HasSuffix(line, "may have cut it off") != want {
			t.Errorf("%s: want the deadline %v: %q", name, want, line)
		}
	}
}

//skerry:test needs=docker exempt=restarted: its script suspends a runner by a process ID from before the script
func TestI12TheRemovalOfABackgroundServerIsNoDeadline(t *testing.T) {
	t.Parallel()
	s := newSite(t, coldtest.OneID, "")
	s.startCold(borrower)
	shell := dockertest.WithoutListener(t, "SKERRY_ENDPOINT="+s.Ready.Endpoint, "SKERRY_TOKEN="+s.ann.Token, fmt.Sprint("lender=", s.Nodes[lender].Cmd.Process.Pid))
	// Docker's CLI cannot start a detached exec and then inspect it.
	devtest.WriteFile(t, shell.Dir+"/poll.py", `import http.client, json, os, socket
def call(method, path, body=None):
    c = http.client.HTTPConnection("docker")
    c.sock = socket.socket(socket.AF_UNIX)
    c.sock.connect(os.environ["DOCKER_HOST"].removeprefix("unix://"))
    c.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
    return json.loads(c.getresponse().read() or "{}")
path = "/exec/" + call("POST", "/containers/polled/exec", {"Cmd": ["sh", "-c", os.environ["server"]]})["Id"]
call("POST", path + "/start", {"Detach": True})
assert call("GET", path + "/json")["Running"]
`)
	devtest.WriteFile(t, shell.Dir+"/sdk.py", `import docker, os
client, server = docker.from_env(), ["sh", "-c", os.environ["server"]]
client.containers.get("sdk").exec_run(server, detach=True)
polled = client.api.exec_create("sdk-polled", server)
client.api.exec_start(polled, detach=True)
for _ in range(2):
    assert client.api.exec_inspect(polled)["Running"]
`)
	devtest.WriteFile(t, shell.Dir+"/task", `export server='cat /data/0 >/dev/null; touch /up; while :; do sleep 1; done'
		for name in stopped removed left polled sdk sdk-polled; do docker run -d --name $name app sleep 1000; docker exec $name sleep 0; done
		kill -STOP $lender; trap 'kill -CONT $lender' EXIT
		for name in stopped removed left; do docker exec -d $name sh -c "$server"; done
		python3 poll.py; `+dockertest.Python+` sdk.py
		docker exec polled sh -c 'timeout -s KILL 3 cat /data/0; true'; kill -CONT $lender
		for name in stopped removed left polled sdk sdk-polled; do docker exec $name sh -c 'until test -e /up; do sleep 0.2; done'; done
		docker stop -t 1 stopped; docker rm -f removed`)
	out := shell.Shell(`skerry docker --fail-on-fault -- sh -e task 2>&1 || echo "exit $?"`)
	devtest.WantTexts(t, out, "none was hit by the cluster", "6 waited long", "2 of those may have missed a deadline", "exit 75")
	for _, name := range []string{"polled", "sdk-polled"} {
		_, rest, _ := strings.Cut(out, "\n  "+name+" ")
		if line, _, _ := strings.Cut(rest, "\n"); !strings.HasSuffix(line, "may have cut it off") {
			t.Errorf("the exec in %s has no deadline:\n%s", name, out)
		}
	}
}
