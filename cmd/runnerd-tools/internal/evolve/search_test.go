package evolve

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"skerry.internal/cmd/runnerd-tools/internal/model"
)

type replies func(model.Request) string

func (f replies) Complete(_ context.Context, req model.Request) (model.Reply, error) {
	return model.Reply{Content: f(req), Usage: model.Usage{Total: 100_000}}, nil
}

type scores func(source string, st stage) score

func (f scores) score(_ context.Context, source string, st stage) (score, error) {
	return f(source, st), nil
}
func (scores) damage(context.Context) (string, string, error) { return "", "empty", nil }
func (scores) contract() string                               { return "" }

func valid(value float64) score { return score{Valid: true, Value: value} }

func TestProbe(t *testing.T) {
	s, _ := specWith(`"mode":"custom_script"`)
	for _, c := range []struct {
		refusal string
		scores  []score // start, damaged, start again, unimportable
	}{
		{"", []score{valid(0.8), invalid("TypeError: no value"), valid(0.41), {}}},
		{"", []score{valid(0.5), valid(0.489), valid(0.5), {}}},
		{"fails", []score{{}}},
		{"solved", []score{valid(0.999)}},
		{"does not separate", []score{valid(0.5), valid(0.49)}},
		{"headroom", []score{valid(0.801), valid(0)}},
		{"crashes", []score{valid(0.5), {crashed: true}}},
		{"without messages", []score{valid(0.5), {}}},
		{"without messages", []score{valid(0.5), invalid("case 4: IndexError; case 5: IndexError")}},
		{"noisy", []score{valid(0.5), valid(0), valid(0.25)}},
		{"unimportable", []score{valid(0.5), valid(0), valid(0.5), valid(0.5)}},
	} {
		i := -1
		p, err := runProbe(t.Context(), s, scores(func(string, stage) score { i++; return c.scores[i] }))
		if err != nil || !strings.Contains(p.refusal, c.refusal) || (p.refusal == "") != (c.refusal == "") {
			t.Errorf("%v: %+v, %v", c, p, err)
		}
	}
}

func TestPUCT(t *testing.T) {
	nodes := []node{{score: valid(0.1), Parent: -1}, {score: valid(0.5), Promise: 1}, {score: valid(0.3), Promise: 10}, {}}
	// The ranks are 1/3, 1, 2/3 and 0. With cPuct 1, the third choice compares
	// 1 + √7/12 = 1.22 with 2/3 + √7/4 = 1.33.
	for p, want := range map[puct]string{{CPuct: 0.01}: "111", {CPuct: 1}: "112", {CPuct: 10}: "123", {CPuct: 1, PriorExponent: 4}: "222"} {
		got := ""
		for _, c := range p.choose(nodes, 3) {
			got += fmt.Sprint(c.parent)
		}
		if got != want {
			t.Errorf("%+v: %s", p, got)
		}
	}
}

func TestIslands(t *testing.T) {
	nodes := []node{{score: valid(0.1), Source: "a b"}, {score: valid(0.9), Source: "c d"}, {score: valid(0.2), Source: "c e"}, {Source: "failed"}, {score: valid(0.5), Source: "d e"}}
	for n, want := range map[int]string{4: "[1 0] [2 0] [0]", 5: "[1 0] [1 0] [2 0]"} { // before and after the migration
		if g := populate(nodes[:n]); fmt.Sprint(g[0].members(nodes), g[1].members(nodes), g[2].members(nodes)) != want {
			t.Errorf("%d nodes: %v", n, g)
		}
	}
	exploited := 0
	for seed := range uint64(1000) {
		if (islands{seed}).choose(nodes, 1)[0] == (choice{parent: 1, inspiration: 0}) {
			exploited++
		}
	}
	if exploited < 810 || exploited > 890 { // 0.7, plus half of the random choices
		t.Errorf("the best was chosen %d times in 1000", exploited)
	}
}

func TestSearchClimbsUntilTheTokenBudget(t *testing.T) {
	s, _ := specWith(`"workers":1,"search":{"cPuct":0.01}`)
	tokens := &meter{limit: tokenBudget, Completer: replies(func(req model.Request) string {
		parent, rest := model.Unfence(req.Messages[0].Content)
		if !strings.Contains(rest, "Feedback: stage 0") {
			t.Errorf("the feedback is not the rollout's: %s", rest)
		}
		return "Longer.\n" + model.Fence(parent+"+") + "PROMISE: 7"
	})}
	sc := scores(func(source string, st stage) score {
		return score{Valid: true, Value: float64(int(st)*strings.Count(source, "+")) / 10, Feedback: fmt.Sprint("stage ", st)}
	})
	nodes := []node{{score: sc("", gate), Parent: -1, Source: s.Start}}
	err := search{s, sc, tokens}.run(t.Context(), nodes, func(all []node) error { nodes = all; return nil })
	if top := best(nodes); statusOf(err) != budgetExhausted || len(nodes) != 7 || top.Value != 0.6 || top.Promise != 7 || top.Change != "Longer." {
		t.Errorf("%+v, %v", nodes, err)
	}
}
