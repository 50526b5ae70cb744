package e2e

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/modeltest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// nearestNeighbour classifies irises by the given columns.
func nearestNeighbour(columns string) string {
	return `import csv
def train_and_predict(train_path, test_path):
    train, test = (list(csv.reader(open(p)))[1:] for p in (train_path, test_path))
    return [min(train, key=lambda t: sum((float(t[c]) - float(r[c])) ** 2 for c in [` + columns + `]))[4] for r in test]
`
}

// irisProposal puts Anderson's iris data, from R's datasets package, into the workspace.
func irisProposal(t *testing.T, c *client) map[string]any {
	data, err := exec.Command("Rscript", "--default-packages=datasets,utils", "-e", "write.csv(iris, row.names = FALSE)").Output()
	if err != nil {
		t.Fatalf("Rscript: %v; run make setup", err)
	}
	c.write(t, "iris.csv", string(data))
	return map[string]any{"statement": "Classify irises", "howScored": "Accuracy", "mode": "dataset_metric", "expansions": 8, "workers": 2,
		"datasetPath": "iris.csv", "targetColumn": "Species", "metric": "accuracy", "startingPointText": nearestNeighbour("1"),
		"split": map[string]any{"rolloutShards": 4, "gateShards": 8, "testShards": 8, "shardRows": 5, "seed": 1}}
}

// evolved waits for the latest run to end.
func (s mcpSession) evolved(status string, parts ...string) map[string]any {
	s.t.Helper()
	for range 900 {
		if _, run := s.good("get_evolve_run", nil); run["status"] != "pending" && run["status"] != "running" {
			break
		}
		s.good("read_inbox", map[string]any{"wait_ms": 1000})
	}
	return s.wantTask(status, "get_evolve_run", nil, parts...)
}

func (d *dev) decideEvolveRun(approve bool) {
	approvals := rpc.NewApprovalServiceClient(d.connection(d.ready.Token))
	d.eventually("the run is decided", func() bool {
		list, err := approvals.ListApprovals(d.t.Context(), connect.NewRequest(&skerryv1.ListApprovalsRequest{}))
		if err != nil || len(list.Msg.Approvals) == 0 {
			return false
		}
		_, err = approvals.DecideApproval(d.t.Context(), connect.NewRequest(&skerryv1.DecideApprovalRequest{ApprovalId: list.Msg.Approvals[0].Id, Approve: approve}))
		return err == nil
	})
}

func TestEvolveRaisesAHeldOutScore(t *testing.T) {
	t.Parallel()
	const countLabels = `import pathlib
raise SystemExit("labels: %d" % sum(p.read_bytes().count(w) for p in pathlib.Path("/workspace").rglob("*")
    if p.is_file() and p.suffix != ".py" for w in (b"setosa", b"versicolor", b"virginica")))
`
	rewrites := []string{countLabels, "def broken(\n", nearestNeighbour("0"), nearestNeighbour("0, 1"), nearestNeighbour("0, 1, 2, 3")}
	var calls atomic.Int32
	a := newApart(t, "")
	config := modelConfig(t, "", func(modeltest.Request) modeltest.Reply {
		return modeltest.Reply{Text: "Use other columns.\n```python\n" + rewrites[int(calls.Add(1)-1)%len(rewrites)] + "```"}
	})
	a.more = map[string]string{"one": config, "two": config}
	for name := range a.more {
		a.node(name)
		a.up(name)
	}
	ada, token := a.agent("ada")
	ada.wantOutput(t, "true", &skerryv1.RunOptions{Runner: "one"}, "")
	s, proposal := a.mcpAt(t, token, "?toolsets=evolve"), irisProposal(t, ada)
	s.good("create_evolve_run", proposal)
	a.decideEvolveRun(false)
	if s.evolved("stopped", "not approved"); calls.Load() != 0 {
		t.Error("the model was called without approval")
	}

	s.good("create_evolve_run", proposal)
	ada.sh(t, "echo changed > iris.csv")
	a.restartAfter("one", "true")
	a.decideEvolveRun(true)
	run := s.evolved("succeeded", "Use other columns.")
	t.Log(run)
	if run["baselineTestScore"].(float64) > 0.6 || run["bestTestScore"].(float64) < 0.9 || ada.read(t, run["bestPath"].(string)) != rewrites[4] {
		t.Error("the held-out score did not rise")
	}
	if nodes := ada.read(t, fmt.Sprintf("evolve/%s/candidates.json", run["id"])); !strings.Contains(nodes, `labels: 50\n`) || !strings.Contains(nodes, "SyntaxError") {
		t.Errorf("want a candidate that found only the 50 training labels: %s", nodes)
	}
	list, err := rpc.NewWorkspaceServiceClient(a.connection(token)).ListWorkspaces(t.Context(), connect.NewRequest(&skerryv1.ListWorkspacesRequest{Descendants: true}))
	if err != nil || !strings.Contains(list.Msg.String(), `"two"`) {
		t.Errorf("no candidate ran on the other runner: %v, %v", list, err)
	}
	a.visitor(t, token).want("progress", http.StatusOK, "succeeded", "Use other columns.", fmt.Sprintf("%.3f <small>from %.3f", run["bestTestScore"], run["baselineTestScore"]))
	if shown := a.command([]string{"SKERRY_ENDPOINT=" + a.ready.Endpoint, "SKERRY_TOKEN=" + token}, "agent", "progress"); !strings.Contains(shown, run["id"].(string)) {
		t.Errorf("skerry agent progress: %s", shown)
	}
	_, bob := a.agent("bob")
	a.mcpAt(t, bob, "").wantReason(problem.NotFound, "runId", "get_evolve_run", map[string]any{"runId": run["id"]})
}

func TestEvolveModes(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	const start, solution = "def double(x):\n    return 2 * x * (x % 2)\n", "def double(x):\n    return x + x\n"
	d := newModelDev(t, modelConfig(t, "evolve_without_approval: true, other_names: [judge]", func(r modeltest.Request) modeltest.Reply {
		if r.Model == "judge" {
			return modeltest.Reply{Text: fmt.Sprint("SCORE: ", 5*strings.Count(r.Last(), "double")+5*strings.Count(r.Last(), "+"))}
		}
		return modeltest.Reply{Text: "```\n" + solution + "```"}
	}))
	ada, token := d.agent("ada")
	s := d.mcpAt(t, token, "?toolsets=evolve")
	ada.write(t, "lib.py", start)
	ada.write(t, "check.py", `import lib
print("<testsuite>", *("<testcase name='t%d'>%s</testcase>" % (i, "<failure/>" * (lib.double(i) != 2 * i)) for i in range(40)), "</testsuite>")`)
	const evaluator = `import json, os
shards = [int(s) for s in os.environ["SCIENCE_AGENT_SHARDS"].split(",")]
import candidate
with open(os.environ["SCIENCE_AGENT_RESULT"], "w") as f:
    json.dump({"valid": True, "metrics": {"score": sum(candidate.double(s) == 2 * s for s in shards) / len(shards)}}, f)`
	for mode, args := range map[string]m{
		"test_gate": {"testCmd": "python3 check.py > $SCIENCE_AGENT_JUNIT_XML; rm check.py", "entrypointPath": "lib.py", "frozenGlobs": []string{"check.py"},
			"caseSplit": m{"rolloutGroups": 4, "gateGroups": 4, "testGroups": 2}},
		"custom_script": {"evaluatorSource": evaluator, "algorithm": "openevolve"},
		"llm_judge":     {"rubric": "Prefer addition.", "judgeModelId": "judge"},
	} {
		args["mode"], args["statement"], args["howScored"], args["expansions"], args["workers"], args["startingPointPath"] = mode, "Double", "Cases", 40, 1, "lib.py"
		args["split"] = m{"rolloutShards": 4, "gateShards": 8, "testShards": 2, "shardRows": 1, "seed": 0, "trainRows": nil}
		if text, out := s.good("create_evolve_run", args); out["run"] == nil {
			t.Fatalf("%s: %s", mode, text)
		}
		args["startingPointPath"] = s.evolved("succeeded", `"bestTestScore":1,`, `"candidates":1,`, `"stoppedEarly":true`)["bestPath"]
		if text, out := s.good("create_evolve_run", args); out["run"] != nil || !strings.Contains(text, "already solved") {
			t.Errorf("%s: %s", mode, text)
		}
		args["expansions"] = 41
		s.wantReason(problem.LimitExceeded, "expansions", "create_evolve_run", args)
	}
}
