//go:build long

package tools

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/modeltest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// restartWithoutWorkers also kills this daemon's tool workers, as a reboot would.
func restartWithoutWorkers(d *devtest.Dev) {
	d.Kill()
	dirs, _ := filepath.Glob(d.Dir + "/data/*/workers/state/*")
	killed := 0
	d.Eventually("the workers are gone", func() bool {
		before := killed
		links, _ := filepath.Glob("/proc/[0-9]*/cwd")
		for _, dir := range dirs {
			own, _ := os.Stat(dir)
			for _, link := range links {
				if cwd, err := os.Stat(link); err == nil && os.SameFile(cwd, own) {
					pid, _ := strconv.Atoi(strings.Split(link, "/")[2])
					syscall.Kill(pid, syscall.SIGKILL)
					killed++
				}
			}
		}
		return killed > 0 && killed == before
	})
	d.Start()
}

func TestModelWorkResumesAfterWorkersAreKilled(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	var restarted atomic.Bool
	var rewrites, hanging atomic.Int32
	d := devtest.NewModelDev(t, devtest.ModelConfig(t, "evolve_without_approval: true", func(r modeltest.Request) modeltest.Reply {
		evolving := len(r.Tools) == 0
		switch {
		case !restarted.Load() && (len(r.Messages) > 2 || evolving && rewrites.Add(1) > 2):
			hanging.Add(1)
			return modeltest.Reply{Hang: true}
		case evolving:
			return modeltest.Reply{Text: nearestNeighbour("0, 1")}
		}
		return devtest.Obey(r)
	}))
	admin, s := d.Admin(), d.MCP(t)
	s.Good("create_evolve_run", irisProposal(t, admin))
	task := s.WantTask("running", "agent_spawn", m{"agent_id": "general-purpose", "timeout_seconds": 0, "task": devtest.ShellStep("echo once >> f")})
	d.Eventually("all wait for the model", func() bool { return hanging.Load() == 3 })
	restartWithoutWorkers(d)
	restarted.Store(true)
	s = d.MCP(t)
	s.WantTask("completed", "task_output", m{"task_id": task["task_id"], "timeout": 600000}, "4 messages")
	d.Admin().WantOutput(t, "cat f", &skerryv1.RunOptions{}, "once\n")
	evolved(s, "succeeded", `"candidates":8,`, `"tokens":800,`)
}

func TestOverlappingTasksKeepTheirOwnFiles(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	d := devtest.NewModelDev(t, devtest.ModelConfig(t, "concurrent_tasks: 3", devtest.Obey))
	ada, token := d.Agent("ada")
	limited, err := ada.Tokens.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "ada", ExpiresS: 1800,
		Policy: &skerryv1.ToolPolicy{AllowedCommands: []*skerryv1.AllowedCommand{{Argv: []string{"true"}}}}}))
	if err != nil {
		t.Fatal(err)
	}
	s := d.MCPAt(t, limited.Msg.Secret, "")
	s.WantReason(problem.PermissionDenied, "", "create_evolve_run", irisProposal(t, ada))
	var tasks sync.WaitGroup
	outputs := make([]m, 12)
	for i := range outputs {
		tasks.Go(func() {
			_, outputs[i], _ = s.Tool("task", m{"description": "x", "prompt": fmt.Sprintf(`call write_file {"path":"f%d","content":"x"}`, i)})
		})
	}
	tasks.Wait()
	workspaces := map[any]bool{}
	for i, out := range outputs {
		workspaces[out["workspace"]] = true
		ada.WantOutput(t, fmt.Sprint("ls ", out["outputPath"]), &skerryv1.RunOptions{}, fmt.Sprintf("f%d\n", i))
	}
	if len(workspaces) > 3 {
		t.Errorf("workspaces: %v", workspaces)
	}
	for made, copied := range map[int]string{32: "32\n", 33: "34\n"} {
		out := d.MCPAt(t, token, "").WantTask("completed", "task", m{"description": "x", "inputPaths": []string{"iris.csv"}, "prompt": devtest.ShellStep(fmt.Sprintf("touch {1..%d}", made))})
		ada.WantOutput(t, fmt.Sprintf("ls %s | wc -l", out["outputPath"]), &skerryv1.RunOptions{}, copied)
	}
}

func TestEvolveCandidateTimesOut(t *testing.T) {
	t.Parallel()
	d := devtest.NewModelDev(t, devtest.ModelConfig(t, "", devtest.Obey))
	proposal := irisProposal(t, d.Admin())
	proposal["startingPointText"] = "import time\ntime.sleep(240)\n" + nearestNeighbour("1")
	if text, _ := d.MCP(t).Good("create_evolve_run", proposal); !strings.Contains(text, "timed_out") {
		t.Error(text)
	}
}

func TestEvolvePackagesAndSizeLimits(t *testing.T) {
	t.Parallel()
	file, wheel := devtest.PureWheel("alpha", "1.0")
	index := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, ".whl") {
			w.Write(wheel)
		} else {
			fmt.Fprintf(w, `<!DOCTYPE html><a href="/%s">%[1]s</a>`, file)
		}
	}))
	t.Cleanup(index.Close)
	config := devtest.ModelConfig(t, "evolve_without_approval: true", func(modeltest.Request) modeltest.Reply {
		return modeltest.Reply{Text: "import alpha\n" + nearestNeighbour("0, 1, 2, 3")}
	})
	d := devtest.NewWith(t, []string{"--runner-config", devtest.WriteFile(t, t.TempDir()+"/runnerd.yaml", config)}, "PIP_INDEX_URL="+index.URL+"/simple")
	ada, token := d.Agent("ada")
	s, proposal := d.MCPAt(t, token, ""), irisProposal(t, ada)
	proposal["workers"], proposal["packages"] = 1, []string{"absent"}
	s.WantReason(problem.InvalidArgument, "packages", "create_evolve_run", proposal)

	ada.Sh(t, `python3 -c "f = open('iris.csv', 'a'); f.write(' ' * (2**26 - f.tell())); f.close()"`)
	ada.Write(t, "start.py", fmt.Sprintf("%-200000s", nearestNeighbour("1")))
	proposal["packages"], proposal["startingPointPath"], proposal["startingPointText"] = []string{"alpha"}, "start.py", nil
	ada.Write(t, "evolve", "blocks the directory of the results")
	s.Good("create_evolve_run", proposal)
	evolved(s, "failed", `"bestScore":1,`, `"bestSource":"import alpha`)
	ada.Sh(t, "echo >> iris.csv")
	s.WantReason(problem.LimitExceeded, "datasetPath", "create_evolve_run", proposal)
	ada.Sh(t, "echo >> start.py")
	s.WantReason(problem.LimitExceeded, "startingPointPath", "create_evolve_run", proposal)
}
