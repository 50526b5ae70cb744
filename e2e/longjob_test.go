package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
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

type toolArgs = map[string]any

// says calls a tool and checks its text.
func (s mcpSession) says(name string, args toolArgs, want ...string) map[string]any {
	s.t.Helper()
	text, out := s.good(name, args)
	for _, part := range want {
		if !strings.Contains(text, part) {
			s.t.Fatalf("%s %v: no %q in %s", name, args, part, text)
		}
	}
	return out
}

// awaitText repeats a call until it succeeds with the wanted text.
func (d *dev) awaitText(s mcpSession, name string, args toolArgs, want string) {
	s.t.Helper()
	d.eventually(fmt.Sprintf("%s %v says %q", name, args, want), func() bool {
		text, _, failed := s.tool(name, args)
		return !failed && strings.Contains(text, want)
	})
}

func newTrainingCluster(t *testing.T, volume string) *apart {
	t.Helper()
	for _, p := range []string{volume, writeFile(t, volume+"/train.json", "[[1, 16], [2, 32]]")} {
		if err := os.Chmod(p, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	a := newApart(t, "replication: {policy: on_commit}\n")
	config := fmt.Sprintf("volumes: {points: {path: %s, projects: ['*']}}\n", volume)
	a.more = map[string]string{"node1": config, "node2": config}
	for name := range a.more {
		a.node(name)
		a.up(name)
	}
	return a
}

// The agent uses only the official MCP client.
func TestLongJobResumesOnAnotherRunner(t *testing.T) {
	t.Parallel()
	volume := t.TempDir()
	epochs := writeFile(t, volume+"/epochs", "1")
	a := newTrainingCluster(t, volume)
	c, token := a.agent("trainer")
	s, m := a.mcpHTTP(t, token), &mover{client: c}
	start := func() string {
		return s.says("run_shell", toolArgs{"command": "python3 train.py > train.log", "background": true, "timeout_s": 600,
			"volumes": []string{"points"}, "checkpoint_every": "1s", "shm": "32M"})["id"].(string)
	}
	liveLog := toolArgs{"path": "train.log", "live": true}
	a.awaitText(s, "list_volumes", nil, "2 volumes")
	s.says("run_shell", toolArgs{"command": "echo previous run > train.log", "runner_id": "node1", "wait_ms": 30000}, "completed")
	s.says("write_file", toolArgs{"path": "train.py", "content": trainer})
	s.says("write_file", toolArgs{"path": "step.py", "content": "import urllib.request as r\nprint(r.urlopen('http://127.0.0.1:PORT').read())\n"})

	job := start()
	a.awaitText(s, "read_file", liveLog, "epoch 1 weight 8.0")
	s.says("read_file", toolArgs{"path": "train.log"}, "previous run", "set live", job)
	queued := s.says("run_shell", toolArgs{"command": "true", "wait_ms": 100}, "waiting for", job, "concurrent")
	s.says("execution_cancel", toolArgs{"execution_id": queued["id"]})
	s.says("edit_file", toolArgs{"path": "step.py", "old_string": "PORT", "new_string": "8000", "concurrent": true})

	// The job, its server and its checkpoints survive the daemon.
	a.nodes["node1"].kill()
	a.nodes["node1"].start()
	a.awaitText(s, "execution_status", toolArgs{"execution_id": job}, "is running")
	s.says("run_shell", toolArgs{"command": "python3 step.py", "join": job, "wait_ms": 30000}, "weight 8.0", "overlapping")
	writeFile(t, epochs, "12") // from here on, only checkpoints commit
	a.awaitText(s, "read_file", toolArgs{"path": "model.json"}, "[2, 12.0]")
	workspace := m.workspace(t, "node1")
	a.eventually("the checkpoint is replicated", func() bool {
		return m.find(t, workspace).GetReplication().GetDigest() == s.says("list_files", nil)["snapshot"]
	})

	a.nodes["node1"].kill()
	a.eventually("the workspace is reassigned", func() bool {
		_, err := a.reassign(workspace, "node2", true)
		return err == nil
	})
	a.eventually("the workspace is restored", func() bool { return m.find(t, workspace).State == "ready" })
	writeFile(t, epochs, "123")
	resumed := toolArgs{"execution_id": start()}
	a.awaitText(s, "execution_status", resumed, "completed")
	s.says("execution_status", resumed, "runner node2")
	if log := s.says("read_file", toolArgs{"path": "train.log"})["text"]; log != "epoch 3 weight 14.0\n" {
		t.Errorf("the resumed job logged %q", log)
	}

	// Collect the first job, so that no process outlives the test.
	a.nodes["node1"].start()
	a.awaitText(s, "execution_status", toolArgs{"execution_id": job}, "\nsnapshot ")
}
