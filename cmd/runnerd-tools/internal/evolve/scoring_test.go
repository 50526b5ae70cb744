package evolve

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"strings"
	"testing"

	"skerry.internal/cmd/runnerd-tools/internal/model"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

// specWith changes a valid proposal with JSON members.
func specWith(members string) (*spec, error) {
	a := toolspec.CreateEvolveRun{Statement: "s", HowScored: "h", Mode: modeDataset, Expansions: 8, Workers: 2, StartingPointText: "start",
		DatasetPath: "d.csv", TargetColumn: "y", Metric: "mae", EvaluatorSource: "pass", Split: &toolspec.EvolveSplit{RolloutShards: 4, GateShards: 8, TestShards: 2, ShardRows: 1}}
	if err := json.Unmarshal([]byte("{"+members+"}"), &a); err != nil {
		panic(err)
	}
	return newSpec(a)
}

func TestProposalLimits(t *testing.T) {
	for members, field := range map[string]string{
		`"search":{"cPuct":0.01},"scaleMax":1`: "", `"search":{"cPuct":10,"priorExponent":4},"scaleMax":100`: "",
		`"search":{"cPuct":0.009}`: "search.cPuct", `"search":{"cPuct":10.1}`: "search.cPuct", `"search":{"priorExponent":4.1}`: "search.priorExponent",
		`"scaleMax":101`: "scaleMax", `"expansions":6`: "expansions", `"expansions":9`: "expansions", `"split":null`: "split",
		`"startingPointPath":"f"`: "startingPointPath", `"mode":"llm_judge"`: "rubric", `"mode":"test_gate"`: "testCmd",
		`"direction":"maximize"`: "direction", `"metric":"r2","normalize":"reciprocal"`: "normalize",
		fmt.Sprintf(`"risks":["%400s","%401s"]`, "", ""): "risks[1]",
	} {
		if _, err := specWith(members); problem.Of(err).GetField() != field {
			t.Errorf("%.80s: %v", members, err)
		}
	}
	s := &service{}
	for i := range 5 {
		if err := s.claim(&run{summary: summary{ID: "run"}}); (err != nil) != (i == 4) {
			t.Errorf("run %d: %v", i+1, err)
		}
	}
}

func TestMetrics(t *testing.T) {
	// The example in scikit-learn's documentation of these metrics.
	predicted, actual := strings.Fields("2.5 0.0 2.0 8"), strings.Fields("3 -0.5 2 7")
	for metric, want := range map[string]float64{"mae": 0.5, "rmse": 0.612372, "r2": 0.948608, "accuracy": 0.25, "seconds": 3} {
		if got, err := measure(metric, predicted, actual, 3); err != nil || math.Abs(got-want) > 1e-6 {
			t.Errorf("%s: %v, %v", metric, got, err)
		}
	}
	for _, bad := range []string{"nan", "None", "1e300"} {
		if _, err := measure("rmse", []string{bad}, []string{"1"}, 0); err == nil {
			t.Errorf("accepted %s", bad)
		}
	}
	for members, want := range map[string]float64{``: 0.8, `"normalize":"clamp"`: 0.75, `"normalize":"relative_to_baseline"`: 2.0 / 3, `"metric":"r2"`: 0.25} {
		s, _ := specWith(members)
		if s.Baseline = 0.5; math.Abs(s.normalize(0.25)-want) > 1e-9 {
			t.Errorf("%s: %v", members, s.normalize(0.25))
		}
	}
}

func TestShardsAreDisjointAndLackTargets(t *testing.T) {
	s, _ := specWith("")
	s.Input = []byte("\ufeffy,x\r\n")
	for i := range 15 {
		if _, err := newDataset(s, nil); err == nil {
			t.Fatalf("%d rows suffice for 14 shards and training", i)
		}
		s.Input = fmt.Appendf(s.Input, "777,row%d\r\n", i)
	}
	seen := map[string]bool{}
	d, err := newDataset(s, func(_ context.Context, j job) (outcome, error) {
		text := string(j.files["train.csv"]) + string(j.files["test.csv"])
		if strings.Count(text, "777") != 1 {
			t.Errorf("targets in %s", text)
		}
		for _, row := range strings.Fields(strings.ReplaceAll(text, "777,", "")) {
			seen[row] = true
		}
		return outcome{result: []byte(`["776","778"]`)}, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for st, want := range []string{"2 predictions for 4 rows", "2 predictions for 8 rows", "mae = 1"} {
		if got, _ := d.score(t.Context(), "", stage(st)); got.Feedback != want {
			t.Errorf("stage %d: %+v", st, got)
		}
	}
	if len(seen) != 15+2 { // with the headers
		t.Errorf("rows: %v", seen)
	}
}

func TestTableForms(t *testing.T) {
	for _, text := range []string{"x,y\n1,2", "\"x\";\"y\"\r\n1;2\r\n;\r\n", "x\ty\r1\t2\r", "\nx, \"y\"\n \n1 , 2\n"} {
		if table, err := readTable([]byte(text)); err != nil || fmt.Sprint(table) != "[[x y] [1 2]]" {
			t.Errorf("%q: %q, %v", text, table, err)
		}
	}
}

func TestBadTargets(t *testing.T) {
	for text, metric := range map[string]string{"x,y\n1,": "accuracy", "x;y\n1;2,5": "mae", "y,y\n1,2": "mae", "Title,\nx,y\n1,2": "mae"} {
		s, _ := specWith("")
		s.Input, s.Metric = []byte(text), metric
		if _, err := newDataset(s, nil); problem.Of(err).GetField() != "targetColumn" {
			t.Errorf("%q: %v", text, err)
		}
	}
}

const junit = `<testsuites><testsuite><testcase name="a"/><testcase name="b"><skipped/></testcase>
<testcase name="c"><failure message="wrong"/></testcase><testcase name="c"/><testcase name="added"/></testsuite></testsuites>`

func TestOnlyFrozenTestsCount(t *testing.T) {
	s, _ := specWith("")
	s.Cases = []string{"::a", "::b", "::c", "::removed", "::gate"}
	if got := (suite{spec: s}).passRate(parseJUnit([]byte(junit)), rollout); got.Value != 0.25 || !strings.Contains(got.Feedback, "wrong") || strings.Contains(got.Feedback, "gate") {
		t.Errorf("%+v", got)
	}
}

func TestJudgeTakesTheMedian(t *testing.T) {
	s, _ := specWith("")
	for grades, want := range map[string]float64{"1 10 4 6": 0.5, "3 11 9 2": 0.3, "9 x x x": 0} {
		left := strings.Fields(grades)
		got, _ := grader{s, replies(func(model.Request) (text string) {
			text, left = "Not score: 0.\n**Score:** "+left[0], left[1:]
			return text
		})}.score(t.Context(), "text", rollout)
		if got.Value != want {
			t.Errorf("%s: %+v", grades, got)
		}
	}
}

func TestModelSeesOnlyTheEvaluatorsDocstring(t *testing.T) {
	s, _ := specWith(`"evaluatorSource":"#!/bin/python\n'''Define solve.'''\nANSWER = '''42'''"`)
	if text := (script{spec: s}).contract(); !strings.HasSuffix(text, "\nDefine solve.") {
		t.Error(text)
	}
}

func FuzzResults(f *testing.F) {
	for _, seed := range []string{junit, `{"valid":true,"metrics":{"score":1.5}}`, `["1"]`, "y,x\n" + strings.Repeat("1,2\n", 15)} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		s, _ := specWith("")
		s.Input, s.Cases = data, []string{"::a"}
		newDataset(s, nil)
		out := outcome{result: data}
		for _, got := range []score{parseResult(out), suite{spec: s}.passRate(parseJUnit(data), rollout), (&dataset{spec: s}).assess(out, [][]string{{"1"}})} {
			if !(got.Value >= 0 && got.Value <= 1) {
				t.Errorf("%+v", got)
			}
		}
	})
}
