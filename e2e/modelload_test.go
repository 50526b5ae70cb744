//go:build long

package e2e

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

	"skerry.internal/internal/modeltest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// restartWithoutWorkers also kills this daemon's tool workers, as a reboot would.
func (d *dev) restartWithoutWorkers() {
	d.kill()
	dirs, _ := filepath.Glob(d.dir + "/data/*/workers/state/*")
	killed := 0
	d.eventually("the workers are gone", func() bool {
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
	d.start()
}

func TestModelWorkResumesAfterWorkersAreKilled(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	var restarted atomic.Bool
	var rewrites, hanging atomic.Int32
	d := newModelDev(t, modelConfig(t, "evolve_without_approval: true", func(r modeltest.Request) modeltest.Reply {
		evolving := len(r.Tools) == 0
		switch {
		case !restarted.Load() && (len(r.Messages) > 2 || evolving && rewrites.Add(1) > 2):
			hanging.Add(1)
			return modeltest.Reply{Hang: true}
		case evolving:
			return modeltest.Reply{Text: nearestNeighbour("0, 1")}
		}
		return obey(r)
	}))
	admin, s := d.admin(), d.mcp(t)
	s.good("create_evolve_run", irisProposal(t, admin))
	task := s.wantTask("running", "agent_spawn", m{"agent_id": "general-purpose", "timeout_seconds": 0, "task": shellStep("echo once >> f")})
	d.eventually("all wait for the model", func() bool { return hanging.Load() == 3 })
	d.restartWithoutWorkers()
	restarted.Store(true)
	s = d.mcp(t)
	s.wantTask("completed", "task_output", m{"task_id": task["task_id"], "timeout": 600000}, "4 messages")
	d.admin().wantOutput(t, "cat f", &skerryv1.RunOptions{}, "once\n")
	s.evolved("succeeded", `"candidates":8,`, `"tokens":800,`)
}

func TestOverlappingTasksKeepTheirOwnFiles(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	d := newModelDev(t, modelConfig(t, "concurrent_tasks: 3", obey))
	ada, token := d.agent("ada")
	limited, err := ada.tok.CreateToken(t.Context(), connect.NewRequest(&skerryv1.CreateTokenRequest{Subject: "ada", ExpiresS: 1800,
		Policy: &skerryv1.ToolPolicy{AllowedCommands: []*skerryv1.AllowedCommand{{Argv: []string{"true"}}}}}))
	if err != nil {
		t.Fatal(err)
	}
	s := d.mcpAt(t, limited.Msg.Secret, "")
	s.wantReason(problem.PermissionDenied, "", "create_evolve_run", irisProposal(t, ada))
	var tasks sync.WaitGroup
	outputs := make([]m, 12)
	for i := range outputs {
		tasks.Go(func() {
			_, outputs[i], _ = s.tool("task", m{"description": "x", "prompt": fmt.Sprintf(`call write_file {"path":"f%d","content":"x"}`, i)})
		})
	}
	tasks.Wait()
	workspaces := map[any]bool{}
	for i, out := range outputs {
		workspaces[out["workspace"]] = true
		ada.wantOutput(t, fmt.Sprint("ls ", out["outputPath"]), &skerryv1.RunOptions{}, fmt.Sprintf("f%d\n", i))
	}
	if len(workspaces) > 3 {
		t.Errorf("workspaces: %v", workspaces)
	}
	for made, copied := range map[int]string{32: "32\n", 33: "34\n"} {
		out := d.mcpAt(t, token, "").wantTask("completed", "task", m{"description": "x", "inputPaths": []string{"iris.csv"}, "prompt": shellStep(fmt.Sprintf("touch {1..%d}", made))})
		ada.wantOutput(t, fmt.Sprintf("ls %s | wc -l", out["outputPath"]), &skerryv1.RunOptions{}, copied)
	}
}

func TestEvolveCandidateTimesOut(t *testing.T) {
	t.Parallel()
	d := newModelDev(t, modelConfig(t, "", obey))
	proposal := irisProposal(t, d.admin())
	proposal["startingPointText"] = "import time\ntime.sleep(240)\n" + nearestNeighbour("1")
	if text, _ := d.mcp(t).good("create_evolve_run", proposal); !strings.Contains(text, "timed_out") {
		t.Error(text)
	}
}

func TestEvolvePackagesAndSizeLimits(t *testing.T) {
	t.Parallel()
	file, wheel := pureWheel("alpha", "1.0")
	index := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, ".whl") {
			w.Write(wheel)
		} else {
			fmt.Fprintf(w, `<!DOCTYPE html><a href="/%s">%[1]s</a>`, file)
		}
	}))
	t.Cleanup(index.Close)
	config := modelConfig(t, "evolve_without_approval: true", func(modeltest.Request) modeltest.Reply {
		return modeltest.Reply{Text: "import alpha\n" + nearestNeighbour("0, 1, 2, 3")}
	})
	d := newDevWith(t, []string{"--runner-config", writeFile(t, t.TempDir()+"/runnerd.yaml", config)}, "PIP_INDEX_URL="+index.URL+"/simple")
	ada, token := d.agent("ada")
	s, proposal := d.mcpAt(t, token, ""), irisProposal(t, ada)
	proposal["workers"], proposal["packages"] = 1, []string{"absent"}
	s.wantReason(problem.InvalidArgument, "packages", "create_evolve_run", proposal)

	ada.sh(t, `python3 -c "f = open('iris.csv', 'a'); f.write(' ' * (2**26 - f.tell())); f.close()"`)
	ada.write(t, "start.py", fmt.Sprintf("%-200000s", nearestNeighbour("1")))
	proposal["packages"], proposal["startingPointPath"], proposal["startingPointText"] = []string{"alpha"}, "start.py", nil
	ada.write(t, "evolve", "blocks the directory of the results")
	s.good("create_evolve_run", proposal)
	s.evolved("failed", `"bestScore":1,`, `"bestSource":"import alpha`)
	ada.sh(t, "echo >> iris.csv")
	s.wantReason(problem.LimitExceeded, "datasetPath", "create_evolve_run", proposal)
	ada.sh(t, "echo >> start.py")
	s.wantReason(problem.LimitExceeded, "startingPointPath", "create_evolve_run", proposal)
}
