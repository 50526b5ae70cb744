package docker

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const e2bPython = "/opt/skerry-tools/e2b/bin/python"

// ordinaryUser has an agent's token and the image "own". $FAULTS is testdata/faults.py.
func ordinaryUser(t *testing.T, a *devtest.Apart) *dockertest.Listener {
	t.Helper()
	tooltest.Require(t, "e2b")
	_, token := a.Agent("ann")
	script, _ := filepath.Abs("testdata/faults.py")
	l := dockertest.WithoutListener(t, copyBinds, "SKERRY_ENDPOINT="+a.Ready.Endpoint, "SKERRY_TOKEN="+token, "ADMIN="+a.Ready.Token,
		"FAULTS="+script, "E2B_DOMAIN=localhost", "PYTHON_docker="+dockertest.Python, "PYTHON_e2b="+e2bPython)
	l.Run("skerry", "image", "load", "--name", "own", imagetest.Bash(t).ArchiveFile(t, "own"))
	return l
}

// job is a script in the background.
type job struct {
	t    *testing.T
	out  devtest.Output
	done chan error
}

func startJob(l *dockertest.Listener, script string) *job {
	j := &job{t: l.T, done: make(chan error, 1)}
	cmd := l.Command(l.T.Context(), "bash", "-ec", script)
	cmd.Stdout, cmd.Stderr = &j.out, &j.out
	go func() { j.done <- cmd.Run() }()
	return j
}

// wrapped runs a case of faults.py with the SDK "docker" or "e2b".
func wrapped(l *dockertest.Listener, sdk, flags, name string) *job {
	return startJob(l, fmt.Sprintf("skerry %s %s -- $PYTHON_%[1]s -u $FAULTS %[1]s %[3]s", sdk, flags, name))
}

func (j *job) await(text string) {
	j.t.Helper()
	waittest.For(j.t, text, func() error {
		ended := len(j.done) > 0
		out := j.out.String()
		if strings.Contains(out, text) {
			return nil
		}
		if ended {
			j.t.Fatalf("no %q in:\n%s", text, out)
		}
		return errors.New(out)
	})
}

func (j *job) finish() {
	j.t.Helper()
	j.await("passed\n")
	if err := <-j.done; err != nil {
		j.t.Fatalf("%v:\n%s", err, j.out.String())
	}
}

//skerry:test needs=e2b
func TestDockerClientsAndE2BWaitForAPilot(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	l := ordinaryUser(t, s.Apart)
	l.Expect("fails skerry e2b --runner typo -- true; fails skerry e2b --runner cpu -- no-such-program; fails skerry e2b kye", "no runner or pool", "127 ", "unknown command")
	jobs := []*job{wrapped(l, "docker", "--runner cpu", "labels"), wrapped(l, "e2b", "", "labels")}
	for _, j := range jobs {
		s.Eventually("the wrapper shows the reason", func() bool {
			s.Update(&skerryv1.UpdatePoolRequest{Spec: devtest.CPUPool(), Problem: &skerryv1.PoolProblem{Reason: "PENDING", Message: "Priority"}})
			return strings.Contains(j.out.String(), "the command waits for a pilot of pool cpu: PENDING: Priority\n")
		})
		if strings.Contains(j.out.String(), "began") {
			t.Fatal("the command began without a pilot")
		}
	}
	s.Pilot("cpu", "")
	for _, j := range jobs {
		j.finish()
	}
	l.Expect("skerry instance list --json | grep -c in_ || true; fails skerry e2b -- sh -c 'exit 7'", "0\n7\n")
}

//skerry:test needs=e2b
func TestDockerClientsAndE2BRaiseAFault(t *testing.T) {
	t.Parallel()
	l := ordinaryUser(t, devtest.NewApart(t, "", "one"))
	const task = `trap 'exit 0' TERM; echo ready; sleep 1000 & wait`
	devtest.WriteFile(t, l.Dir+"/compose.yaml", `{name: p, services: {test: {image: own, command: [sh, -c, "`+task+`"]}}}`)
	l.Env = append(l.Env, "TASK="+task)
	cli := func(script string) *job {
		return startJob(l, `skerry docker -- sh -c 'exec 2>&1; `+script+`' 2>/dev/null || echo passed`)
	}
	jobs := []*job{wrapped(l, "docker", "", "drain"), wrapped(l, "e2b", "", "drain"), cli(`docker run --rm own sh -c "$TASK"`),
		cli(`docker exec $(docker run -d own sleep 1000) sh -c "$TASK"`), cli(`docker run -d --name job own sh -c "$TASK"; docker logs -f job & docker wait job`)}
	compose := cli("docker compose up --exit-code-from test")
	for _, j := range append(jobs, compose) {
		j.await("ready")
	}
	l.Shell("SKERRY_TOKEN=$ADMIN skerry runner drain one --deadline 0s")
	for _, j := range jobs {
		j.await("fault of the cluster (drain)")
		j.finish()
	}
	compose.finish()
}

//skerry:test needs=e2b
func TestDockerClientsAndE2BOutlastOutages(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	l := ordinaryUser(t, a)
	for name, daemon := range map[string]*devtest.Process{"coordinator": a.Head, "runner": a.Nodes["one"]} {
		t.Log("outage of the", name)
		l := l.In(t)
		jobs := []*job{wrapped(l, "docker", "", "outage"), wrapped(l, "e2b", "", "outage")}
		for _, j := range jobs {
			j.await("ready")
		}
		daemon.Kill()
		devtest.WriteFile(t, l.Dir+"/away", "")
		time.Sleep(time.Duration(suitetest.Size(2, 100)) * time.Second) // the outage
		daemon.Start()
		for _, j := range jobs {
			j.finish()
		}
	}
}

//skerry:test needs=e2b
func TestDockerClientsAndE2BDropAnAbandonedStart(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, devtest.CPUPool())
	l := ordinaryUser(t, s.Apart)
	s.Pilot("cpu", "instances: {max: 1}\n")
	occupant := l.Run("skerry", "instance", "start")
	jobs := []*job{wrapped(l, "docker", "", "abandon"), wrapped(l, "e2b", "", "abandon")}
	s.Eventually("they ask for a pilot", func() bool { return s.Pool("cpu").GetDemand() > 0 })
	for _, j := range jobs {
		j.await("gave up")
	}
	s.AwaitDemand("cpu", 0, 0)
	l.Shell("skerry instance delete " + occupant + "; touch free")
	for _, j := range jobs {
		j.await("no_capacity") // in the summary
		j.finish()
	}
}

//skerry:test needs=e2b
func TestDockerClientsBuildThroughAnOutageAndListASpoiledBuild(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	l := ordinaryUser(t, a)
	devtest.WriteFile(t, l.Dir+"/task", `mkdir image; printf 'FROM own\nRUN true\n' >image/Dockerfile
		echo ready; until [ -e away ]; do sleep 0.05; done
		echo building; docker build -t good image
		SKERRY_TOKEN=$ADMIN skerry runner drain one; docker build --no-cache -t spoiled image || true`)
	j := startJob(l, `skerry docker --fail-on-fault -- sh -e task || echo "exit $?"; echo passed`)
	j.await("ready")
	a.Head.Kill()
	devtest.WriteFile(t, l.Dir+"/away", "")
	j.await("building")
	time.Sleep(time.Second) // the outage
	a.Head.Start()
	j.finish()
	devtest.WantInOrder(t, "the summary", j.out.String(), "1 was hit by the cluster\n  build spoiled", "no_capacity", "exit 75")
}
