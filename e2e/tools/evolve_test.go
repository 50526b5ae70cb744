package tools

import (
	"fmt"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/modeltest"
	"skerry.internal/internal/testkit/tooltest"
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
func irisProposal(t *testing.T, c *devtest.Client) map[string]any {
	tooltest.Require(t, "r")
	data, err := exec.Command("Rscript", "--default-packages=datasets,utils", "-e", "write.csv(iris, row.names = FALSE)").Output()
	if err != nil {
		t.Fatalf("Rscript: %v; run make setup", err)
	}
	c.Write(t, "iris.csv", string(data))
	return map[string]any{"statement": "Classify irises", "howScored": "Accuracy", "mode": "dataset_metric", "expansions": 8, "workers": 2,
		"datasetPath": "iris.csv", "targetColumn": "Species", "metric": "accuracy", "startingPointText": nearestNeighbour("1"),
		"split": map[string]any{"rolloutShards": 4, "gateShards": 8, "testShards": 8, "shardRows": 5, "seed": 1}}
}

// evolved waits for the latest run to end.
func evolved(s devtest.MCPSession, status string, parts ...string) map[string]any {
	s.T.Helper()
	for range 900 {
		if _, run := s.Good("get_evolve_run", nil); run["status"] != "pending" && run["status"] != "running" {
			break
		}
		s.Good("read_inbox", map[string]any{"wait_ms": 1000})
	}
	return s.WantTask(status, "get_evolve_run", nil, parts...)
}

func decideEvolveRun(d *devtest.Dev, approve bool) {
	approvals := rpc.NewApprovalServiceClient(d.Connection(d.Ready.Token))
	d.Eventually("the run is decided", func() bool {
		list, err := approvals.ListApprovals(d.T.Context(), connect.NewRequest(&skerryv1.ListApprovalsRequest{}))
		if err != nil || len(list.Msg.Approvals) == 0 {
			return false
		}
		_, err = approvals.DecideApproval(d.T.Context(), connect.NewRequest(&skerryv1.DecideApprovalRequest{ApprovalId: list.Msg.Approvals[0].Id, Approve: approve}))
		return err == nil
	})
}

//skerry:test needs=r
func TestEvolveRaisesAHeldOutScore(t *testing.T) {
	t.Parallel()
	const countLabels = `import pathlib
raise SystemExit("labels: %d" % sum(p.read_bytes().count(w) for p in pathlib.Path("/workspace").rglob("*")
    if p.is_file() and p.suffix != ".py" for w in (b"setosa", b"versicolor", b"virginica")))
`
	rewrites := []string{countLabels, "def broken(\n", nearestNeighbour("0"), nearestNeighbour("0, 1"), nearestNeighbour("0, 1, 2, 3")}
	var calls atomic.Int32
	a := devtest.NewApart(t, "")
	config := devtest.ModelConfig(t, "", func(modeltest.Request) modeltest.Reply {
		return modeltest.Reply{Text: "Use other columns.\n```python\n" + rewrites[int(calls.Add(1)-1)%len(rewrites)] + "```"}
	})
	a.More = map[string]string{"one": config, "two": config}
	for name := range a.More {
		a.Node(name)
		a.Up(name)
	}
	ada, token := a.Agent("ada")
	ada.WantOutput(t, "true", &skerryv1.RunOptions{Runner: "one"}, "")
	s, proposal := a.MCPAt(t, token, "?toolsets=evolve"), irisProposal(t, ada)
	s.Good("create_evolve_run", proposal)
	decideEvolveRun(a.Dev, false)
	if evolved(s, "stopped", "not approved"); calls.Load() != 0 {
		t.Error("the model was called without approval")
	}

	s.Good("create_evolve_run", proposal)
	ada.Sh(t, "echo changed > iris.csv")
	a.RestartAfter("one", "true")
	decideEvolveRun(a.Dev, true)
	run := evolved(s, "succeeded", "Use other columns.")
	t.Log(run)
	if run["baselineTestScore"].(float64) > 0.6 || run["bestTestScore"].(float64) < 0.9 || ada.Read(t, run["bestPath"].(string)) != rewrites[4] {
		t.Error("the held-out score did not rise")
	}
	if nodes := ada.Read(t, fmt.Sprintf("evolve/%s/candidates.json", run["id"])); !strings.Contains(nodes, `labels: 50\n`) || !strings.Contains(nodes, "SyntaxError") {
		t.Errorf("want a candidate that found only the 50 training labels: %s", nodes)
	}
	list, err := rpc.NewWorkspaceServiceClient(a.Connection(token)).ListWorkspaces(t.Context(), connect.NewRequest(&skerryv1.ListWorkspacesRequest{Descendants: true}))
	if err != nil || !strings.Contains(list.Msg.String(), `"two"`) {
		t.Errorf("no candidate ran on the other runner: %v, %v", list, err)
	}
	a.Visitor(t, token).Want("progress", http.StatusOK, "succeeded", "Use other columns.", fmt.Sprintf("%.3f <small>from %.3f", run["bestTestScore"], run["baselineTestScore"]))
	if shown := a.Command([]string{"SKERRY_ENDPOINT=" + a.Ready.Endpoint, "SKERRY_TOKEN=" + token}, "agent", "progress"); !strings.Contains(shown, run["id"].(string)) {
		t.Errorf("skerry agent progress: %s", shown)
	}
	_, bob := a.Agent("bob")
	a.MCPAt(t, bob, "").WantReason(problem.NotFound, "runId", "get_evolve_run", map[string]any{"runId": run["id"]})
}

//skerry:test quick
func TestEvolveModes(t *testing.T) {
	t.Parallel()
	type m = map[string]any
	const start, solution = "def double(x):\n    return 2 * x * (x % 2)\n", "def double(x):\n    return x + x\n"
	d := devtest.NewModelDev(t, devtest.ModelConfig(t, "evolve_without_approval: true, other_names: [judge]", func(r modeltest.Request) modeltest.Reply {
		if r.Model == "judge" {
			return modeltest.Reply{Text: fmt.Sprint("SCORE: ", 5*strings.Count(r.Last(), "double")+5*strings.Count(r.Last(), "+"))}
		}
		return modeltest.Reply{Text: "```\n" + solution + "```"}
	}))
	ada, token := d.Agent("ada")
	s := d.MCPAt(t, token, "?toolsets=evolve")
	ada.Write(t, "lib.py", start)
	ada.Write(t, "check.py", `import lib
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
		if text, out := s.Good("create_evolve_run", args); out["run"] == nil {
			t.Fatalf("%s: %s", mode, text)
		}
		args["startingPointPath"] = evolved(s, "succeeded", `"bestTestScore":1,`, `"candidates":1,`, `"stoppedEarly":true`)["bestPath"]
		if text, out := s.Good("create_evolve_run", args); out["run"] != nil || !strings.Contains(text, "already solved") {
			t.Errorf("%s: %s", mode, text)
		}
		args["expansions"] = 41
		s.WantReason(problem.LimitExceeded, "expansions", "create_evolve_run", args)
	}
}
