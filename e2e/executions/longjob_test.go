package executions

import (
	"fmt"
	"os"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

// trainer fits y = wx by gradient descent, resuming from model.json, and serves w
// over HTTP. It trains one epoch per byte of the volume's file "epochs".
const trainer = `
import http.server, json, os, threading, time
points = json.load(open("/data/points/train.json"))
epoch, w = json.load(open("model.json")) if os.path.exists("model.json") else (0, 0)

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"weight {w}".encode())

server = http.server.HTTPServer(("127.0.0.1", 8000), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
while epoch < 3:
    while os.path.getsize("/data/points/epochs") <= epoch:
        time.sleep(0.05)
    epoch, w = epoch + 1, w - sum((w * x - y) * x for x, y in points) / 10
    with open("model.tmp", "w") as f:
        json.dump([epoch, w], f)
    os.replace("model.tmp", "model.json")
    print("epoch", epoch, "weight", w)
`

func newTrainingCluster(t *testing.T, volume string) *devtest.Apart {
	t.Helper()
	for _, p := range []string{volume, devtest.WriteFile(t, volume+"/train.json", "[[1, 16], [2, 32]]")} {
		if err := os.Chmod(p, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	a := devtest.NewApart(t, "replication: {policy: on_commit}\n")
	config := fmt.Sprintf("volumes: {points: {path: %s, projects: ['*']}}\n", volume)
	a.More = map[string]string{"node1": config, "node2": config}
	for name := range a.More {
		a.Node(name)
		a.Up(name)
	}
	return a
}

// The agent uses only the official MCP client.
//
//skerry:test exempt=away: it counts the runners' volumes, and kills the runner on which it has placed its job
func TestLongJobResumesOnAnotherRunner(t *testing.T) {
	t.Parallel()
	volume := t.TempDir()
	epochs := devtest.WriteFile(t, volume+"/epochs", "1")
	a := newTrainingCluster(t, volume)
	c, token := a.Agent("trainer")
	s, m := a.MCPOverHTTP(t, token), &devtest.Mover{Client: c}
	start := func() string {
		return s.Says("run_shell", devtest.ToolArgs{"command": "python3 train.py > train.log", "background": true, "timeout_s": 600,
			"volumes": []string{"points"}, "checkpoint_every": "1s", "shm": "32M"})["id"].(string)
	}
	liveLog := devtest.ToolArgs{"path": "train.log", "live": true}
	a.AwaitText(s, "list_volumes", nil, "2 volumes")
	s.Says("run_shell", devtest.ToolArgs{"command": "echo previous run > train.log", "runner_id": "node1", "wait_ms": 30000}, "completed")
	s.Says("write_file", devtest.ToolArgs{"path": "train.py", "content": trainer})
	s.Says("write_file", devtest.ToolArgs{"path": "step.py", "content": "import urllib.request as r\nprint(r.urlopen('http://127.0.0.1:PORT').read())\n"})

	job := start()
	a.AwaitText(s, "read_file", liveLog, "epoch 1 weight 8.0")
	s.Says("read_file", devtest.ToolArgs{"path": "train.log"}, "previous run", "set live", job)
	queued := s.Says("run_shell", devtest.ToolArgs{"command": "true", "wait_ms": 100}, "waiting for", job, "concurrent")
	s.Says("execution_cancel", devtest.ToolArgs{"execution_id": queued["id"]})
	s.Says("edit_file", devtest.ToolArgs{"path": "step.py", "old_string": "PORT", "new_string": "8000", "concurrent": true})

	// The job, its server and its checkpoints survive the daemon.
	a.Nodes["node1"].Kill()
	a.Nodes["node1"].Start()
	a.AwaitText(s, "execution_status", devtest.ToolArgs{"execution_id": job}, "is running")
	s.Says("run_shell", devtest.ToolArgs{"command": "python3 step.py", "join": job, "wait_ms": 30000}, "weight 8.0", "overlapping")
	devtest.WriteFile(t, epochs, "12") // from here on, only checkpoints commit
	a.AwaitText(s, "read_file", devtest.ToolArgs{"path": "model.json"}, "[2, 12.0]")
	workspace := m.Workspace(t, "node1")
	a.Eventually("the checkpoint is replicated", func() bool {
		return m.Find(t, workspace).GetReplication().GetDigest() == s.Says("list_files", nil)["snapshot"]
	})

	a.Nodes["node1"].Kill()
	a.Eventually("the workspace is reassigned", func() bool {
		_, err := a.Reassign(workspace, "node2", true)
		return err == nil
	})
	a.Eventually("the workspace is restored", func() bool { return m.Find(t, workspace).State == "ready" })
	devtest.WriteFile(t, epochs, "123")
	resumed := devtest.ToolArgs{"execution_id": start()}
	a.AwaitText(s, "execution_status", resumed, "completed")
	s.Says("execution_status", resumed, "runner node2")
	if log := s.Says("read_file", devtest.ToolArgs{"path": "train.log"})["text"]; log != "epoch 3 weight 14.0\n" {
		t.Errorf("the resumed job logged %q", log)
	}

	// Collect the first job, so that no process outlives the test.
	a.Nodes["node1"].Start()
	a.AwaitText(s, "execution_status", devtest.ToolArgs{"execution_id": job}, "\nsnapshot ")
}
