package docker

import (
	"net/http"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/e2e/internal/e2btest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestStartsOutlastARestartBesideADeadRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "dead", "other")
	env := []string{"SKERRY_ENDPOINT=" + a.Ready.Endpoint, "SKERRY_TOKEN=" + a.Ready.Token}
	l := dockertest.Listen(t, env)
	l.Shell(`skerry image load --runner other --name own ` + imagetest.Bash(t).ArchiveFile(t, "") + `
		skerry instance stop $(skerry instance start --runner dead); docker create --name job own echo ran`)
	sandboxes := &e2btest.Harness{URL: e2btest.Start(t, devtest.BinDir, env...).URL, Key: a.Ready.Token}
	a.Nodes["dead"].Kill()
	a.Nodes["other"].Kill()

	terminal := &devtest.Console{D: a.Dev}
	terminal.OpenTerminal()
	go terminal.Read()
	var out, cliSaid devtest.Output
	start := l.Command(t.Context(), "docker", "start", "-a", "job")
	start.Stdout, start.Stderr = &out, terminal.Slave
	cli := l.Command(t.Context(), "skerry", "instance", "start")
	cli.Stderr = &cliSaid
	results := make(chan error, 3)
	go func() { results <- start.Run() }()
	go func() { results <- cli.Run() }()
	go func() { results <- sandboxes.Call("POST /sandboxes", "{}", nil) }()
	terminal.Await("skerry: waiting for the cluster: ")
	a.Eventually("the listener's log says why", func() bool { return strings.Contains(l.Log.String(), "containers are waiting for the cluster: ") })
	a.Eventually("all three are listed", func() bool { return waitingStarts(t, dockertest.Site{Listener: l}) == 3 })

	a.Nodes["other"].Start()
	a.Eventually("all three have started", func() bool { return len(results) == 3 })
	for range 3 {
		if err := <-results; err != nil {
			t.Errorf("%v\n%s%s", err, terminal.Text(), cliSaid.String())
		}
	}
	if out.String() != "ran\n" {
		t.Errorf("the container printed %q", out.String())
	}
}

//skerry:test slow
func TestCallsForARunningContainerSayWhyTheyWait(t *testing.T) {
	t.Parallel()
	for _, call := range []string{"exec job true", "stop -t 0 job", "rm -f job"} {
		t.Run(call, func(t *testing.T) {
			t.Parallel()
			a := devtest.NewApart(t, "", "one")
			l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + a.Ready.Endpoint, "SKERRY_TOKEN=" + a.Ready.Token})
			l.Shell(`skerry image load --name own ` + imagetest.Bash(t).ArchiveFile(t, "") + `; docker run -d --name job own sleep 1000`)
			a.Nodes["one"].Kill()

			result := make(chan error, 1)
			client := l.Command(t.Context(), strings.Fields("docker "+call)...)
			go func() { result <- client.Run() }()
			saysWhy := func() bool { return strings.Contains(l.Log.String(), "containers are waiting for the cluster: ") }
			a.Eventually("the listener's log says why, or the call ends", func() bool { return saysWhy() || len(result) > 0 })
			a.Nodes["one"].Start()
			if err := <-result; err != nil || !saysWhy() {
				t.Errorf("%v\n%s", err, l.Log.String())
			}
		})
	}
}

func TestStartsThatNothingCanServeFail(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "", nil)
	const noDriver = `could not select device driver "" with capabilities: [[gpu]]`
	s.Expect(`fails docker run --name job --gpus 1 $IMAGE true; docker inspect -f '{{.State.Status}} {{.State.ExitCode}}' job
		fails docker run -d --gpus all $IMAGE sleep 1000
		fails docker run --device /dev/davinci0 $IMAGE true
		fails docker run -e ASCEND_VISIBLE_DEVICES=0 $IMAGE true
		fails docker run -l skerry.lease_npu=1 $IMAGE true
		fails docker run --memory 9999g $IMAGE true
		fails docker run --cpus 9999 $IMAGE true
		fails docker run --shm-size 9999g $IMAGE true
		docker network create project; docker create --network project --gpus 1 $IMAGE true; docker run --network project $IMAGE echo without chips
		fails skerry instance start --npu 1; fails skerry instance start --runner-label kind=none; fails skerry sh --npu 1 true`,
		"125 ", noDriver, "offers 0 NPUs", "created 128\n", "125 ", noDriver, "error gathering device information", "125 ", "offers 0 NPUs", "125 ", "offers 0 NPUs",
		"125 ", "memory", "125 ", "cpus", "125 ", "shm", "without chips\n", "125 ", "offers 0 NPUs", "125 ", "kind", "125 ")

	sandboxes := &e2btest.Harness{URL: e2btest.Start(t, devtest.BinDir, s.Env...).URL, Key: s.Machines.Token}
	for body, want := range map[string]string{
		`{"metadata":{"skerry.npu":"1"}}`:              "metadata.skerry.npu: no runner",
		`{"metadata":{"skerry.selector":"kind=none"}}`: "metadata.skerry.selector: no runner",
		`{"memoryMB":99999999}`:                        "memoryMB",
		`{"cpuCount":9999}`:                            "cpuCount",
	} {
		err := sandboxes.Call("POST /sandboxes", body, nil)
		if err == nil || !strings.Contains(err.Error(), ": 400 ") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want status %d and %q: %v", body, http.StatusBadRequest, want, err)
		}
	}
	history := rpc.NewInstanceHistoryServiceClient(s.Machines.HTTP())
	if faults := devtest.Succeed(t, history.ListInstanceHistory, &skerryv1.ListInstanceHistoryRequest{}).Faults; faults > 0 {
		t.Errorf("%d of the requests count as the cluster's faults", faults)
	}
}

//skerry:test needs=docker,dockerd
func TestMissingChipsFailAsOnDocker(t *testing.T) {
	t.Parallel()
	const script = `for flags in '--gpus 1' '--gpus all' '--gpus 1,driver=nvidia,capabilities=compute' '--device /dev/davinci0'; do
			fails docker run --name job $flags $IMAGE true | grep -o '^[0-9]\+ \|could not select.*\]\]\|error gathering.*directory'
			docker inspect -f '{{.State.Status}} {{.State.ExitCode}}' job; docker rm job
		done`
	reference := dockertest.Reference(t, "IMAGE=box:1")
	reference.Load("box:1", imagetest.Bash(t))
	want := reference.Shell(script)
	if got := dockertest.New(t, "", nil).Shell(script); got != want || !strings.Contains(want, "could not select") {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestTheE2BListenerSaysWhyASandboxWaits(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "instances: {max: 1, reserve_percent: 0}", "")
	occupant := a.Start(&skerryv1.InstanceSpec{})
	created := make(chan error, 1)
	go func() { created <- (&e2btest.Harness{URL: a.Base(), Key: a.Token}).Call("POST /sandboxes", "{}", nil) }()
	a.D.Said(`sandboxes are waiting for capacity: .*instances.max`)
	occupant.Halt()
	if err := <-created; err != nil {
		t.Error(err)
	}
}
