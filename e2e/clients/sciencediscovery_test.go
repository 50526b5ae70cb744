package clients

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	sd "skerry.internal/e2e/internal/sciencetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func scienceListener(t *testing.T, d *devtest.Dev, flags ...string) *sd.Listener {
	_, token := d.Agent("science")
	return sd.Start(t, devtest.BinDir, []string{"SKERRY_ENDPOINT=" + d.Ready.Endpoint, "SKERRY_TOKEN=" + token}, flags...)
}

//skerry:test quick
func TestScienceDiscoveryAcceptance(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	sd.Journey(scienceListener(t, a.Dev), scienceListener(t, a.Dev), func() { a.Nodes["one"].Kill(); a.Nodes["one"].Start() })
}

func TestScienceDiscoveryRoutes(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewWorkloads(t)
	l := scienceListener(t, d)
	scienceStatus(l)
	scienceResults(t, l)
	scienceRefusals(l)
	scienceJobs(l)
	scienceFiles(l)
	_, replacement := d.Agent("science")
	l.Restart("SKERRY_TOKEN=" + replacement)
	l.Call("DELETE /remote-workspace?workspace=p/s", nil).Want(200, `"deleted":true`)
	l.Shell("ls -A", nil).Want(200, `"stdout":""`)
	l.Call("GET /remote-workspace/file?workspace=p/files&path=d/a", nil).Want(200, "first")
}

func scienceStatus(l *sd.Listener) {
	l.Await("GET /health", "test.copy.v1").Want(200, `"ready":true`, `"modes":["none"]`)
	l.Await("POST /execution-capability", `"reason":"ready"`)
	l.Await("GET /resources", `"hostIndex":1`).Want(200, "memoryTotalBytes")
	l.Call("GET /kernels", nil).Want(200, "[]")
	l.Call("POST /kernels/k/teardown", sd.Object{"reason": "done"}).Want(200, `{"count":0,"kernelId":"k","reason":"done"}`)
	l.Call("GET /direct-execution-capability", nil).Want(200, `"available":false`)
	l.Call("POST /direct-shell-executions", sd.Request("true", nil)).Want(400, "sandbox")
	l.Call("GET /nothing", nil).Want(404)
	l.Call("GET /status", nil, "authorization", "Bearer wrong").Want(401)
	for _, route := range []string{"/execute", "/execute-shell", "/shell-executions", "/npu/jobs", "/npu/jobs/j/cancel"} {
		l.Call("POST "+route, sd.Request("true", nil), "x-science-execution-signature", sd.Sum("")).Want(401)
	}
}

func scienceResults(t *testing.T, l *sd.Listener) {
	l.Shell("mkdir d empty .git; touch d/b d.txt; ln -s d link; echo $HOME; echo 错 >&2; exit 3", sd.Object{"executionId": "once"}).
		Want(200, `"exitCode":3`, `"stdout":"/tmp\n"`, `"stderr":"错\n"`, `"createdFiles":["d.txt","d/b"]`, `"modifiedFiles":[]`)
	l.Shell("true", sd.Object{"executionId": "once"}).Want(409)
	l.Shell("pwd | tee b", sd.Object{"cwd": "d", "maxOutputBytes": 12}).Want(200, `"stdout":"/workspace/d"`, `"modifiedFiles":["d/b"]`)
	l.Shell("true", sd.Object{"maxWorkspaceBytes": 12}).Want(400, "quota")
	l.Shell("kill -SEGV $$", nil).Want(200, `"exitCode":139`)
	l.Shell("sleep 600", sd.Object{"executionTimeoutMs": 1}).Want(400, "timed out")
	if body := l.Shell("touch many-{1..1100}", sd.Object{"runnerWorkspaceKey": "p/many"}).Want(200).Body; strings.Count(body, `"many-`) != 1100 {
		t.Errorf("incomplete list: %.500s", body)
	}
	ctx, disconnect := context.WithCancel(t.Context())
	go l.Send(ctx, "POST /execute-shell", sd.Request("sleep 600", nil))
	l.Await("GET /status", `"status":"running"`)
	l.Submit("withdrawn", "p/s", "touch never").Want(202)
	l.Call(sd.Execution("POST", "withdrawn/cancel"), nil).Want(202)
	l.Await(sd.Execution("GET", "withdrawn"), `"state":"cancelled"`)
	disconnect()
	l.Shell("test ! -e never", nil).Want(200, `"exitCode":0`)
	l.Submit("long", "p/s", "printf %16385s x").Want(202)
	l.Await(sd.Execution("GET", "long"), "finishedAt")
	l.Call(sd.Execution("GET", "long/logs"), nil).Want(200, `"nextCursor":16384`, `"truncated":true`)
	l.Call(sd.Execution("GET", "long/logs")+"&cursor=16384", nil).Want(200, `"text":"x"`, `"truncated":false`)
	l.Call("GET /shell-executions/long?sessionId=other&agentId=main", nil).Want(400)
	l.Call("POST /shell-executions/long/cancel?sessionId=s&agentId=subagent:1", nil).Want(400)
}

func scienceRefusals(l *sd.Listener) {
	for field, limit := range map[string]int{"executionId": 160, "runnerWorkspaceKey": 500} {
		l.Shell("true", sd.Object{field: strings.Repeat("a", limit)}).Want(200)
		l.Shell("true", sd.Object{field: strings.Repeat("a", limit+1)}).Want(400, fmt.Sprint(limit))
	}
	code := "exit\n" + strings.Repeat("#", 1<<20-5)
	l.Shell(code, nil).Want(200)
	l.Shell(code+"#", nil).Want(400, "1 MiB")
	body := "{}" + strings.Repeat(" ", 2_000_000-2)
	l.Call("POST /kernels/teardown", body).Want(200)
	l.Call("POST /kernels/teardown", body+" ").Want(400, "2000000")
	for _, bad := range []sd.Object{{"code": " "}, {"cwd": "../x"}, {"cwd": "absent"}, {"runnerWorkspaceKey": "a/../b"}, {"environmentId": "absent"},
		{"skillPackagesRoot": "absent"}, {"maxOutputBytes": -1}, {"permissionEpoch": sd.Object{"sessionId": "s"}}, scienceNetwork("open", false)} {
		l.Shell("touch never", bad).Want(400, `"error"`)
	}
	l.Shell("test ! -e never", nil).Want(200, `"exitCode":0`)
}

func scienceFiles(l *sd.Listener) {
	const put, transfer = "PUT /remote-workspace/file?workspace=p/files&path=", "PUT /remote-workspace/transfer-file?workspace=p/files&path="
	l.Call(put+"d/a", "first").Want(201)
	l.Call(put+"d/a", strings.Repeat("second", 1<<19)).Want(409)
	l.Call(put+"empty", "").Want(201, `"size":0`)
	l.Call(transfer+"d/a", "x", "x-workspace-size", "1", "x-workspace-sha256", sd.Sum("x")).Want(400, "exists")
	l.Call(transfer+"torn", "x", "x-workspace-size", "1", "x-workspace-sha256", sd.Sum("y")).Want(400, "does not match")
	l.Call("GET /remote-workspace/file?workspace=p/files&path=torn", nil).Want(400)
	long := strings.Repeat(strings.Repeat("a", 99)+"/", 19) + strings.Repeat("b", 100)
	l.Call(put+long, "x").Want(201)
	for _, path := range []string{long + "b", "../a", "/a", "a//b", "a%5Cb", ""} {
		l.Call(put+path, "x").Want(400, "path")
	}
	paths := append(slices.Repeat([]string{"no/such"}, 48), "d", "d/a")
	l.Call("POST /remote-workspace/files", sd.Object{"workspace": "p/files", "paths": paths}).Want(200, `"path":"d/a","size":5}]`)
	l.Call("POST /remote-workspace/files", sd.Object{"workspace": "p/files", "paths": append(paths, "e")}).Want(400, "50")
}

func scienceJobs(l *sd.Listener) {
	l.Call("GET /npu/devices", nil).Want(200, `"supported":true`)
	l.Call("GET /npu/workloads", nil).Want(200, `"requiredInputs":["configPath"]`)
	l.Shell(`test -n "$FAKE_VISIBLE_DEVICES"; echo '{"data":"d/b"}' >quick; echo '{"data":"d/b","wait":true}' >slow`, sd.Object{"npuDevices": []int{1}}).Want(200, `"exitCode":0`)
	for _, id := range []string{"quick", "slow"} {
		l.Call("POST /npu/jobs", sd.Object{"jobId": id, "sessionId": "s", "workloadId": "test.copy.v1", "workspaceRoot": "/x", "inputs": sd.Object{"configPath": id}}).Want(201)
	}
	l.Await("GET /npu/jobs/slow/logs?session_id=s", "chips")
	l.Call("GET /npu/jobs/slow/result?session_id=s", nil).Want(409)
	l.Call("POST /npu/jobs/slow/cancel", sd.Object{"sessionId": "other"}).Want(404)
	l.Call("POST /npu/jobs/slow/cancel", sd.Object{"sessionId": "s"}).Want(200)
	l.Await("GET /npu/jobs?session_id=s", `"state":"cancelled"`)
	l.Call("GET /npu/jobs/quick/result?session_id=s", nil).Want(200, `"state":"succeeded"`, `"createdFiles":["out/all.txt","out/list"]`)
	l.Call("GET /npu/jobs/quick?session_id=other", nil).Want(404)
}

func scienceNetwork(mode string, private bool, domains ...string) sd.Object {
	epoch := sd.Epoch()
	epoch["networkPolicy"], epoch["networkAccess"] = mode, sd.Object{"mode": mode, "allowedDomains": domains, "allowPrivateNetwork": private, "revision": "r1"}
	return sd.Object{"permissionEpoch": epoch}
}

func TestScienceDiscoveryNetwork(t *testing.T) {
	t.Parallel()
	address, unlisted := devtest.Page(t), devtest.Page(t)
	d := devtest.NewNetworkDev(t, address)
	l := scienceListener(t, d, "--network", "docs")
	l.Shell(devtest.Fetch(address), nil).Want(200, `"exitCode":1`)
	l.Shell(devtest.Fetch(address), scienceNetwork("open", false)).Want(200, "the page", `"networkAccessRevision":"r1"`)
	l.Shell(devtest.Fetch(address), scienceNetwork("domain-allowlist", true)).Want(200, "the page")
	status := func(address string) string { return strings.Replace(devtest.Fetch(address), "tail", "head", 1) }
	l.Shell(status(address), scienceNetwork("domain-allowlist", false)).Want(200, "HTTP/1.1 403")
	l.Shell(status(unlisted), scienceNetwork("domain-allowlist", true, unlisted)).Want(200, "HTTP/1.1 403")

	// A filter holds across a restart, and a join cannot avoid it.
	filtered := d.Admin().Start(t, "echo up; until [ -e go ]; do sleep 0.05; done; "+status(address), &skerryv1.RunOptions{Network: "docs", NetworkFilter: &skerryv1.NetworkFilter{}, Background: true})
	d.Eventually("the command runs", func() bool { return d.Admin().Get(t, filtered.Id).State == "running" })
	d.Admin().WantOptionError(t, &skerryv1.RunOptions{Network: "docs", Join: filtered.Id}, "options.join", "network filter")
	hosts := slices.Repeat([]string{address}, 257)
	d.Admin().WantOptionError(t, &skerryv1.RunOptions{Network: "docs", NetworkFilter: &skerryv1.NetworkFilter{Hosts: hosts}}, "options.networkFilter.hosts", "256")
	d.Stop()
	d.Start()
	d.Admin().Prints(t, &skerryv1.RunOptions{Concurrent: new(true), Network: "docs", NetworkFilter: &skerryv1.NetworkFilter{Hosts: hosts[1:]}}, "touch go; "+devtest.Fetch(address), "the page\n")
	if e := d.Admin().Wait(t, filtered.Id); !strings.Contains(e.Stdout.GetText(), "403") {
		t.Error(e)
	}
}

// The listener's agent and the workspace p/s are on one runner, and p/far on another.
func TestScienceDiscoveryAcrossRunners(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	l := scienceListener(t, a.Dev)
	l.Call("GET /environment-setup", nil).Want(200, `"state":"not-configured"`)
	admin := &devtest.Keeper{Client: a.CA, T: t, Env: rpc.NewEnvironmentServiceClient(a.Connection(a.Ready.Token))}
	base, err := admin.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Name: "python-base", Language: "python", Shared: true}))
	if err != nil {
		t.Fatal(err)
	}
	admin.Ended(base.Msg.Revision)
	l.Shell("test -x /opt/science-env/bin/python", sd.Object{"environmentId": "starter-python"}).Want(200, `"exitCode":0`, base.Msg.Revision.Id)
	l.Call("POST /execute", sd.Request("import sys; print(sys.prefix)", nil)).Want(200, `"stdout":"/opt/`, `"environmentRevisionId":"`+base.Msg.Revision.Id)
	a.Node("two")
	a.Up("two")
	if _, err := a.CA.Runners.CordonRunner(t.Context(), connect.NewRequest(&skerryv1.CordonRunnerRequest{Runner: "one"})); err != nil {
		t.Fatal(err)
	}
	l.Shell("true", sd.Object{"environmentId": "starter-python", "runnerWorkspaceKey": "p/far"}).Want(200, base.Msg.Revision.Id)
	scienceSkills(l)
	scienceEnvironments(l, func(id string) {
		stranger := a.Keeper("eve")
		if _, err := a.CA.Runners.UncordonRunner(t.Context(), connect.NewRequest(&skerryv1.UncordonRunnerRequest{Runner: "one"})); err != nil {
			t.Fatal(err)
		}
		stranger.WantOptionError(t, &skerryv1.RunOptions{EnvironmentId: id}, "options.environmentId", "no such environment")
		own, err := stranger.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Runner: "one", Name: "private", Base: "python-base"}))
		child, refused := stranger.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "kid"}))
		if err != nil || refused != nil {
			t.Fatal(err, refused)
		}
		a.Client(child.Msg.Secret).WantOptionError(t, &skerryv1.RunOptions{EnvironmentId: stranger.Ended(own.Msg.Revision).EnvironmentId}, "options.environmentId", "no such environment")
	})
}

func scienceEnvironments(l *sd.Listener, wantPrivate func(id string)) {
	l.Call("POST /environment-setup", sd.Object{"confirmed": true}).Want(202, `"state":"ready"`)
	l.Call("DELETE /environments/starter-python", nil).Want(400, "read-only")
	name := "my analysis" + strings.Repeat("x", 59)
	l.Call("POST /environments", sd.Object{"name": name + "x", "language": "python"}).Want(400, "70")
	id := l.Call("POST /environments", sd.Object{"name": name, "language": "python"}).Want(201, `"name":"`+name, `"kind":"task"`).Field("id")
	wantPrivate(id)
	file, wheel := devtest.PureWheel("probe", "1.0")
	l.Call("PUT /remote-workspace/file?workspace=p/far&path=dist/"+file, string(wheel)).Want(201)
	revision := l.Call("POST /environments/"+id+"/install", sd.Object{"packages": []string{"dist/" + file}, "manager": "pip", "runnerWorkspaceKey": "p/far"}).Want(201, "probe=1.0").Field("id")
	for _, key := range []string{"p/s", "p/far", "p/far"} {
		l.Call("POST /execute", sd.Request("import probe; print(probe.VALUE)", sd.Object{"environmentRevisionId": revision, "runnerWorkspaceKey": key})).Want(200, `"stdout":"1.0\n"`, revision)
	}
	lock := l.Call("GET /environment-revisions/"+revision+"/snapshot", nil).Want(200, "probe").Body
	l.Call("GET /environment-revisions", nil).Want(200, revision, fmt.Sprintf(`"snapshot":{"hash":%q,"size":%d}`, sd.Sum(lock), len(lock)), `"environmentId":"starter-python"`)
	removal := l.Call("POST /environments/"+id+"/uninstall", sd.Object{"packages": []string{"probe"}}).Want(201)
	next := removal.Field("id")
	l.Call("GET /environments", nil).Want(200, `"updatedAt":"`+removal.Field("createdAt"), `"currentRevisionId":"`+next, `"kind":"starter"`)
	l.Call("POST /execute", sd.Request("pass", sd.Object{"environmentRevisionId": revision})).Want(400, "current revision")
	l.Shell("python -c 'import probe'", sd.Object{"environmentId": id, "runnerWorkspaceKey": "p/far"}).Want(200, "ModuleNotFoundError", next)
	l.Call("DELETE /environments/"+id, nil).Want(200, id)
	l.Shell("true", sd.Object{"environmentId": id}).Want(400, "not found")
}

func scienceSkills(l *sd.Listener) {
	hash := sd.Sum("8:SKILL.md:5:steps")
	id := sd.Sum(`[{"hash":"` + hash + `","id":"plot-style","revision":2,"version":"<1>"}]`)
	bundle := func(content string) sd.Object {
		return sd.Object{"skills": []sd.Object{{"id": "plot-style", "revision": 2, "version": "<1>", "hash": hash,
			"files": []sd.Object{{"path": "SKILL.md", "size": 5, "hash": sd.Sum(content), "content": []byte(content)}}}}}
	}
	l.Call("POST /skill-packages", bundle("other")).Want(400, "hash")
	l.Call("GET /skill-packages/"+id, nil).Want(200, `{"id":"`+id+`"}`)
	root := l.Call("POST /skill-packages", bundle("steps")).Want(200, `"id":"`+id).Field("root")
	l.Call("GET /skill-packages/"+id, nil).Want(200, root)
	l.Shell(`cat $SCIENCEDISCOVERY_SKILLS_DIR/plot-style/SKILL.md; test -w $SCIENCEDISCOVERY_SKILL_EXTENSIONS_DIR; touch /skills/x`,
		sd.Object{"skillPackagesRoot": root, "runnerWorkspaceKey": "p/far"}).Want(200, `"stdout":"steps"`, "Read-only")
}
