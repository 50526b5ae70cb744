package e2e

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/internal/imagetest"
	"skerry.internal/internal/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func requireIPyKernel(t *testing.T) {
	t.Helper()
	suitetest.Require(t, "ipykernel for /usr/bin/python3", exec.Command("/usr/bin/python3", "-c", "import ipykernel").Run())
}

// showPixel displays a PNG image.
const showPixel = `display({"image/png": "iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAAAAAA6fptVAAAACklEQVR4nGNgAAAAAgABSK+kcQAAAABJRU5ErkJggg=="}, raw=True)`

func TestMCPRunCode(t *testing.T) {
	t.Parallel()
	requireIPyKernel(t)
	d := newDev(t)
	_, token := d.agent("coder")
	m, s := d.machines(t, token), d.mcpHTTP(t, token)
	x := m.start(&skerryv1.InstanceSpec{})
	run := func(code, more string, parts ...string) {
		t.Helper()
		quoted, _ := json.Marshal(code)
		s.answers("run_code", `{"instance":"`+x.id+`",`+more+`"code":`+string(quoted)+`}`, parts...)
	}
	x.prints("echo 'raise SystemExit(9)' >~/socket.py; echo 'n = 40' >~/mine.py", "")
	run("x = 1", `"language":"cobol",`, "no kernel for 'cobol'", "installed: ")
	x.prints("rm ~/socket.py", "")
	for range 2 { // the key makes it run once
		run("import mine; mine.n += 1; print('out'); mine.n", `"idempotency_key":"once",`, "completed", "out\n41\n")
	}
	run("1 / 0", "", "failed", "ZeroDivisionError")
	run("import time; time.sleep(600)", `"timeout_s":1,`, "timeout")
	run("len('"+strings.Repeat("é", 15000)+"') + mine.n", "", "\n15041\n")
	run("for i in range(50000): print(i)", "", "\n0\n1\n", "omitted", "49999\n")
	run("mine", `"restart":true,`, "NameError")

	res, err := s.CallTool(t.Context(), &sdk.CallToolParams{Name: "run_code", Arguments: map[string]any{"instance": x.id, "code": showPixel}})
	if err != nil {
		t.Fatal(err)
	}
	if image, ok := res.Content[len(res.Content)-1].(*sdk.ImageContent); !ok || image.MIMEType != "image/png" {
		t.Errorf("no image: %v", res.Content)
	}
	run("import os; os._exit(1)", "", "KernelDied")
	succeed(t, m.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: x.id})
	run("2 * 21", "", "stopped")
	x.resume()
	run("2 * 21", "", "\n42\n")

	s.answers("run_code", `{"code":"1"}`, "instance_start")
	s.answers("run_code", `{"code":"1","instance":"`+m.start(&skerryv1.InstanceSpec{Image: m.load("bare", imagetest.Busybox(t))}).id+`"}`, "add ipykernel")
	d.prints(d.ready.Token, `run_code.*RunCommand`, "audit", "--agent", "coder")
}
