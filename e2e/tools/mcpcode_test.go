package tools

import (
	"encoding/json"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/adapter/kernels"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/tooltest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// showPixel displays a PNG image.
const showPixel = `display({"image/png": "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAACklEQVR4nGNgAAAAAgABSK+kcQAAAABJRU5ErkJggg=="}, raw=True)`

//skerry:test needs=ipykernel
func TestMCPRunCode(t *testing.T) {
	t.Parallel()
	tooltest.Require(t, "ipykernel")
	d := devtest.New(t)
	_, token := d.Agent("coder")
	m, s := d.Machines(t, token), d.MCPOverHTTP(t, token)
	x := m.Start(&skerryv1.InstanceSpec{})
	run := func(code, more string, parts ...string) {
		t.Helper()
		quoted, _ := json.Marshal(code)
		s.Answers("run_code", `{"instance":"`+x.ID+`",`+more+`"code":`+string(quoted)+`}`, parts...)
	}
	x.Prints("echo 'raise SystemExit(9)' >~/socket.py; echo 'n = 40' >~/mine.py", "")
	run("x = 1", `"language":"cobol",`, "no kernel for 'cobol'", "installed: ")
	x.Prints("rm ~/socket.py", "")
	for range 2 { // the key makes it run once
		run("import mine; mine.n += 1; print('out'); mine.n", `"idempotency_key":"once",`, "completed", "out\n41\n")
	}
	// Another release sends the same program in other bytes. A ZIP reader ignores those before the archive.
	const counted = "mine.m = getattr(mine, 'm', 0) + 1; f'ran {mine.m}'"
	released := kernels.Call(&skerryv1.RunOptions{Instance: x.ID, IdempotencyKey: "upgraded"}, "", counted, false)
	released.Options.Stdin = append([]byte("other bytes"), released.Options.Stdin...)
	devtest.Succeed(t, d.Streams(token).RunCommand, released)
	run(counted, `"idempotency_key":"upgraded",`, "completed", "ran 1")
	run("'other code'", `"idempotency_key":"upgraded",`, "different request")
	run(counted, `"idempotency_key":"upgraded","timeout_s":7,`, "different request")
	run("1 / 0", "", "failed", "ZeroDivisionError")
	run("import time; time.sleep(600)", `"timeout_s":1,`, "timeout")
	run("len('"+strings.Repeat("é", 15000)+"') + mine.n", "", "\n15041\n")
	run("for i in range(50000): print(i)", "", "\n0\n1\n", "omitted", "49999\n")
	run("mine", `"restart":true,`, "NameError")

	res, err := s.CallTool(t.Context(), &sdk.CallToolParams{Name: "run_code", Arguments: map[string]any{"instance": x.ID, "code": showPixel}})
	if err != nil {
		t.Fatal(err)
	}
	if image, ok := res.Content[len(res.Content)-1].(*sdk.ImageContent); !ok || image.MIMEType != "image/png" {
		t.Errorf("no image: %v", res.Content)
	}
	run("import os; os._exit(1)", "", "KernelDied")
	devtest.Succeed(t, m.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID})
	run("2 * 21", "", "stopped")
	x.Resume()

	// The first call after a start runs under a second key, which is none of the caller's.
	const count = "n = globals().get('n', 0) + 1; f'n is {n}'"
	run(count, `"idempotency_key":"step",`, "n is 1")
	run(count, `"idempotency_key":"step.2",`, "n is 2")
	devtest.Succeed(t, m.API().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.ID})
	run(count, `"idempotency_key":"step",`, "n is 1")
	x.Resume()
	run("open('/tmp/early', 'w').close()", `"wait_ms":0,`)
	x.Prints("timeout 60 sh -c 'until [ -e /tmp/early ]; do sleep 0.1; done'", "")
	run("2 * 21", "", "\n42\n")

	s.Answers("run_code", `{"code":"1"}`, "instance_start")
	s.Answers("run_code", `{"code":"1","instance":"`+m.Start(&skerryv1.InstanceSpec{Image: m.Load("bare", imagetest.Busybox(t))}).ID+`"}`, "add ipykernel")
	d.Prints(d.Ready.Token, `run_code.*RunCommand`, "audit", "--agent", "coder")
}
