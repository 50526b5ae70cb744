package admin

import (
	"encoding/json"
	"path/filepath"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/tooltest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const hostileName = `"><img src=x onerror=alert(1)> & #?%41.html`

// consoleFiles makes the files that console.mjs looks at. The table is in GB18030, as Excel saves it.
const consoleFiles = `mkdir results; echo '<script>alert(1)</script>' | tee results/report.html > "$1"; touch $'evil\xe2\x80\xaetxt.exe'
printf 'import torch\nrate = 0.1\n' > model.py
python3 - <<'END'
import base64
open("results/scores.csv", "wb").write("版本;准确率\r\n<b>v1</b>;0,91\r\n第二个版本的模型;0,94\r\n".encode("gb18030"))
open("results/dot.png", "wb").write(base64.b64decode("iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAYAAAAfFcSJAAAADUlEQVR42mNk+M9QDwADhgGAWjR9awAAAABJRU5ErkJggg=="))
open("results/loss.svg", "w").write('<svg xmlns="http://www.w3.org/2000/svg" width="300" height="120" onload="alert(3)">'
    '<script>alert(4)</script><path d="M10 10Q60 110 290 110" style="fill:none;stroke:teal"/></svg>')
END`

const training = `echo '<script>alert(2)</script>'; printf '\e[32mepoch 1: 5%%\e[0m\repoch 1: 100%%\n'
until [ -e next ]; do sleep 0.05; done; printf 'epoch 2: 5%%\repoch 2: 50%%'; sleep 600`

//skerry:test alone needs=chromium,clients
func TestConsoleInABrowser(t *testing.T) {
	t.Parallel()
	tooltest.Require(t, "chromium", "clients")
	chromium := tooltest.Find("chromium")[0]
	a := devtest.NewApart(t, "")
	a.More = map[string]string{"npu-1": "npu: {drivers: [fake], fake: 8}\n", "npu-2": "npu: {drivers: [fake], fake: 4}\n"}
	for name := range a.More {
		a.Node(name)
		a.Up(name)
	}
	token := consoleWork(t, a)
	ada := a.Client(token)
	running := ada.Start(t, training, &skerryv1.RunOptions{Npu: 2})
	ada.Start(t, "python3 evaluate.py", nil)
	a.Eventually("the training runs, and the coordinator knows the devices", func() bool {
		res, err := ada.Runners.ListRunners(t.Context(), connect.NewRequest(&skerryv1.ListRunnersRequest{}))
		return err == nil && len(res.Msg.Runners[0].Devices) > 0 && ada.Log(t, running.Id, "") != ""
	})
	newcomer, err := a.Admin().Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "newcomer", Project: "other"}))
	if err != nil {
		t.Fatal(err)
	}
	given, _ := json.Marshal(map[string]string{"endpoint": a.Ready.Endpoint, "chromium": chromium, "skerry": filepath.Join(devtest.BinDir, "skerry"),
		"admin": a.Ready.Token, "agent": token, "newcomer": newcomer.Msg.Secret, "running": running.Id, "hostile": hostileName})
	o := &devtest.Others{Apart: a, T: t, Dir: t.TempDir()}
	o.Run(t, devtest.NodeScript(t, "console.mjs"), nil, "node", "console.mjs", string(given))
}

// consoleWork gives an agent something on every page, and returns its token.
func consoleWork(t *testing.T, a *devtest.Apart) string {
	c, token := a.Agent("ada")
	ada, envs := &devtest.Mover{Client: c, Tr: rpc.NewTransferServiceClient(a.Connection(token))}, &devtest.Keeper{Client: c, T: t, Env: rpc.NewEnvironmentServiceClient(a.Connection(token))}
	made, err := envs.Env.CreateEnvironment(t.Context(), connect.NewRequest(&skerryv1.CreateEnvironmentRequest{Runner: "npu-1", Name: "science", Language: "python"}))
	if err != nil {
		t.Fatal(err)
	}
	envs.Ended(made.Msg.Revision)
	envs.Wheel(made.Msg.Environment.Id, "npu-1", "alpha", "1.0")
	files, err := ada.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: consoleFiles, Arguments: []string{hostileName}}))
	if err != nil {
		t.Fatal(err)
	}
	devtest.WantState(t, ada.Wait(t, files.Msg.Execution.Id), "completed", "exited")
	devtest.WantState(t, ada.Sh(t, "sed -i s/0.1/0.01/ model.py"), "completed", "exited")
	ada.On(t, "npu-2", "true")
	ada.Ended(t, ada.Transfer(t, &skerryv1.StartTransferRequest{Source: ada.Workspace(t, "npu-1"), Target: ada.Workspace(t, "npu-2")}, "results:results").Id)

	tools := a.MCPAt(t, token, "?toolsets=all")
	tools.Shows("declare_artifact", `{"paths":["results/scores.csv","results/loss.svg","results/dot.png","results/report.html"]}`, "report.html")
	tools.Shows("update_plan", `{"plan":[{"step":"Load the data","status":"completed"},{"step":"Train <i>the model</i>","status":"in_progress"}]}`, "Train")
	careful, err := a.Admin().Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "bob", Policy: &skerryv1.ToolPolicy{ApprovalTools: []string{"run_shell"}}}))
	if err != nil {
		t.Fatal(err)
	}
	a.MCPOverHTTP(t, careful.Msg.Secret).Shows("run_shell", `{"command":"rm -r <b>results</b>"}`, "^APPROVAL_PENDING")
	quota := &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ada", DeviceHours: new(100.0), StorageBytes: new(uint64(1 << 30))}}
	if err := devtest.CallErr(rpc.NewUsageServiceClient(a.Connection(a.Ready.Token)).SetQuota, quota); err != nil {
		t.Fatal(err)
	}
	return token
}
