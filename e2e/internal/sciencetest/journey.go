package sciencetest

import (
	"fmt"
	"regexp"
	"time"
)

// Journey runs the nine steps of ScienceDiscovery's acceptance test for runners, with its
// commands and delays.
// It calls disrupt while one command runs and three requests wait for it.
func Journey(l, peer *Listener, disrupt func()) {
	l.Call("GET /health", nil, "authorization", "").Want(200, `"status":"ok"`, `"platform":"linux"`)
	l.occupy()
	l.waitAndCancel(disrupt)
	l.survivesRestart()
	const payload = "scientific payload\x00\xff\n"
	if got := peer.relay(l.relay(payload)); got != payload {
		l.t.Errorf("the file came back as %q", got)
	}
	l.leavesNothingRunning()
}

// occupy is steps 2 to 4.
func (l *Listener) occupy() {
	l.Submit("training", "p/s", "touch partial; echo progress; while :; do sleep 1; done").Want(202, `"id":"training","sessionId":"s","agentId":"main","state":"queued"`)
	l.Await(Execution("GET", "training/logs"), `"text":"progress\n"`)
	l.stillTraining()
	l.Submit("next", "p/s", "echo delivered >> output.txt").Want(202)
	l.Submit("parallel", "p/parallel", "echo parallel").Want(202)
	l.Await(Execution("GET", "parallel"), "finishedAt").Want(200, `"state":"completed"`, `"stdout":"parallel\n"`, `"workspaceSnapshot":{"digest":"sha256:`)
	l.Call(Execution("GET", "next"), nil).Want(200, `"state":"queued"`)
	l.Call("POST /remote-workspace/snapshots", Object{"workspace": "p/s", "paths": []string{}}).Want(201, `"files":[]`)
	l.Call("GET /remote-workspace/files?workspace=p/s", nil).Want(200, `"path":"partial"`)
	l.stillTraining()
}

func (l *Listener) stillTraining() {
	l.Call(Execution("GET", "training"), nil).Want(200, `"state":"running"`)
	l.Call(Execution("GET", "training/logs"), nil).Want(200, "progress")
}

// waitAndCancel is steps 5 and 6.
func (l *Listener) waitAndCancel(disrupt func()) {
	uploaded, executed := make(chan Response, 1), make(chan Response, 1)
	go func() { uploaded <- l.Call("PUT /remote-workspace/file?workspace=p/s&path=uploaded.txt", "upload") }()
	go func() { executed <- l.Shell("echo legacy > legacy.txt", Object{"executionId": "legacy"}) }()
	l.Await("GET /status", `"executionId":"legacy"`).Want(200, `"status":"queued"`)
	disrupt()
	l.Submit("meanwhile", "p/meanwhile", "echo once >> count; cat count").Want(202)
	l.Await(Execution("GET", "meanwhile"), "finishedAt").Want(200, `"stdout":"once\n"`)
	select {
	case r := <-uploaded:
		l.t.Fatal("the upload did not wait:", r.Body)
	case r := <-executed:
		l.t.Fatal("the command did not wait:", r.Body)
	case <-time.After(150 * time.Millisecond):
	}
	l.stillTraining()
	l.Call(Execution("POST", "training/cancel"), nil).Want(202)
	l.Await(Execution("GET", "training"), "finishedAt").Want(200, `"state":"cancelled"`, `"version":{"digest":"sha256:`)
	next := l.Await(Execution("GET", "next"), "finishedAt").Want(200, `"state":"completed"`, `"createdFiles":["output.txt"]`)
	if !regexp.MustCompile(`"version":{"digest":"sha256:[a-f0-9]{64}"`).MatchString(next.Body) {
		l.t.Error("no version in", next.Body)
	}
	(<-uploaded).Want(201, `"path":"uploaded.txt","size":6`)
	(<-executed).Want(200, `"exitCode":0`)
	l.Call("GET /remote-workspace/files?workspace=p/s", nil).Want(200, "output.txt", "uploaded.txt", "legacy.txt")
}

// survivesRestart is step 7, after a crash and after the original's SIGTERM.
func (l *Listener) survivesRestart() {
	id := l.Call("POST /remote-workspace/snapshots", Object{"workspace": "p/s", "paths": []string{"output.txt"}}).Want(201, Sum("delivered\n")).Field("id")
	l.Call("PUT /remote-workspace/file?workspace=p/s&path=output.txt&conflict=overwrite", "changed").Want(201)
	l.Submit("interrupted", "p/interrupted", "echo once >> count").Want(202)
	l.Restart()
	l.Shell("cat count", Object{"runnerWorkspaceKey": "p/interrupted"}).Want(200, `"stdout":"once\n"`)
	l.terminate()
	l.Restart()
	l.Call(Execution("GET", "next"), nil).Want(200, `"state":"completed"`)
	l.Call(Execution("GET", "training/logs"), nil).Want(200, "progress")
	l.Submit("next", "p/s", "echo replay").Want(400, "already been used")
	file := "GET /remote-workspace/snapshots/" + id + "/file?workspace="
	if got := l.Call(file+"p/s&path=output.txt", nil).Want(200).Body; got != "delivered\n" {
		l.t.Errorf("the snapshot has %q", got)
	}
	l.Call(file+"p/s&path=legacy.txt", nil).Want(400)
	l.Call(file+"p/parallel&path=output.txt", nil).Want(400)
}

// relay is one hop of step 8.
func (l *Listener) relay(content string) string {
	const query = "?workspace=transfer/a&path=in/data"
	l.Call("PUT /remote-workspace/transfer-file"+query, content,
		"x-workspace-size", fmt.Sprint(len(content)), "x-workspace-sha256", Sum(content), "x-workspace-executable", "73").Want(201, Sum(content))
	id := l.Call("POST /remote-workspace/snapshots", Object{"workspace": "transfer/a", "paths": []string{"in"}}).Want(201, `"executable":73`, Sum(content)).Field("id")
	return l.Call("GET /remote-workspace/snapshots/"+id+"/file"+query, nil).Want(200).Body
}

// leavesNothingRunning is step 9. The children write 0.3 s after they have started.
func (l *Listener) leavesNothingRunning() {
	for _, c := range [][2]string{{"/execute-shell"}, {"/execute", "python"}, {"/execute", "r"}, {"/shell-executions"}} {
		l.Call("POST "+c[0], Request("echo forbidden", Object{"kernelMode": "persistent", "language": c[1]})).Want(400, "persistent runtimes are no longer supported")
	}
	const child = "rm -f ready; (touch ready; sleep 0.3; touch late-%s) & until [ -f ready ]; do sleep 0.01; done; export OLD=1"
	const thread = `import threading, time
started = threading.Event()
threading.Thread(target=lambda: (started.set(), time.sleep(0.3), open("late-python", "w")), daemon=True).start()
started.wait()
print(6 * 7)`
	l.Shell(fmt.Sprintf(child, "shell"), nil).Want(200, `"exitCode":0`, `"workspaceSnapshot":{`)
	l.Call("POST /execute", Request(thread, nil)).Want(200, `"stdout":"42\n"`, `"environmentRevisionId":"audit-only"`, `"workspaceSnapshot":{`)
	l.Submit("detached", "p/s", fmt.Sprintf(child, "detached")).Want(202)
	l.Shell(`sleep 0.6; echo late-* "${OLD-}"`, nil).Want(200, `"stdout":"late-* \n"`)
	l.Call("GET /status", nil).Want(200, `"kernels":[]`, `"activeExecutions":[]`)
}
