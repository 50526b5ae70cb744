package evolve

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"unicode/utf8"

	"skerry.internal/cmd/runnerd-tools/internal/model"
)

var (
	errBudget   = errors.New("budget is used up")
	promiseLine = regexp.MustCompile(`PROMISE\W*(10|[1-9])\b`)
)

// node is a candidate with its gate score and its rollout feedback. Node 0 is the starting point.
type node struct {
	score
	Parent  int     `json:"parent"`
	Change  string  `json:"change,omitempty"`
	Promise float64 `json:"promise,omitempty"`
	Source  string  `json:"source"`
}

func (n node) fitness() float64 {
	if !n.Valid {
		return -1
	}
	return n.Value
}

// ranking returns the indexes of the valid nodes, best first. The earlier node wins a tie.
func ranking(nodes []node) (order []int) {
	for i, n := range nodes {
		if n.Valid {
			order = append(order, i)
		}
	}
	slices.SortStableFunc(order, func(a, b int) int { return cmp.Compare(nodes[b].Value, nodes[a].Value) })
	return order
}

func best(nodes []node) node { return nodes[ranking(nodes)[0]] }

// choice names a node to rewrite and, if it differs, one to show beside it.
type choice struct{ parent, inspiration int }

// meter counts a run's tokens and refuses calls once they reach the limit.
type meter struct {
	model.Completer
	used  atomic.Int64
	limit int64
}

func (m *meter) Complete(ctx context.Context, req model.Request) (model.Reply, error) {
	if req.MaxTokens = m.limit - m.used.Load(); req.MaxTokens <= 0 {
		return model.Reply{}, fmt.Errorf("the token %w", errBudget)
	}
	reply, err := m.Completer.Complete(ctx, req)
	m.used.Add(reply.Usage.Total)
	return reply, err
}

// search grows a tree of candidates in rounds of one per worker.
type search struct {
	*spec
	scorer scorer
	model  model.Completer
}

// run calls save with all nodes after each round, including one that fails.
func (s search) run(ctx context.Context, nodes []node, save func([]node) error) error {
	choose := puct(*s.Search).choose
	if s.Algorithm == "openevolve" {
		choose = islands{uint64(s.Split.Seed)}.choose
	}
	if len(nodes) == 1 {
		first, err := s.scorer.score(ctx, s.Start, rollout)
		if err != nil {
			return err
		}
		nodes[0].Feedback = first.Feedback
	}
	for len(nodes) <= int(s.Expansions) && best(nodes).Value < s.solved() {
		children, err := s.round(ctx, nodes, choose(nodes, min(int(s.Workers), int(s.Expansions)+1-len(nodes))))
		nodes = append(nodes, children...)
		if err := cmp.Or(save(nodes), err); err != nil {
			return err
		}
	}
	return nil
}

func (s search) round(ctx context.Context, nodes []node, choices []choice) (finished []node, err error) {
	children, errs := make([]node, len(choices)), make([]error, len(choices))
	var workers sync.WaitGroup
	for i, c := range choices {
		workers.Go(func() { children[i], errs[i] = s.expand(ctx, nodes, c) })
	}
	workers.Wait()
	for i, child := range children {
		if errs[i] == nil {
			finished = append(finished, child)
		}
	}
	return finished, cmp.Or(errs...)
}

func (s search) expand(ctx context.Context, nodes []node, c choice) (node, error) {
	messages := func() []model.Message { return []model.Message{{Role: "user", Content: s.prompt(nodes, c)}} }
	withoutInspiration := func() []model.Message {
		if c.inspiration == c.parent {
			return nil
		}
		c.inspiration = c.parent
		return messages()
	}
	reply, err := s.model.Complete(ctx, model.Request{Thinking: s.Thinking == "enabled", Messages: messages(), Shorten: withoutInspiration})
	if err != nil {
		return node{}, err
	}
	source, remarks := model.Unfence(reply.Content)
	if reply.Truncated && source == reply.Content || strings.TrimSpace(source) == "" || utf8.RuneCountInString(source) > maxSourceChars {
		return node{Parent: c.parent, Source: nodes[c.parent].Source, score: invalid("the last rewrite was empty or too long")}, nil
	}
	n := node{Parent: c.parent, Source: source, Change: fmt.Sprintf("%.300s", strings.TrimSpace(promiseLine.ReplaceAllString(remarks, "")))}
	if m := promiseLine.FindStringSubmatch(remarks); m != nil {
		n.Promise, _ = number(m[1])
	}
	if n.score, err = s.scorer.score(ctx, source, rollout); err != nil || !n.Valid {
		return n, err
	}
	feedback := n.Feedback // the model never sees feedback from the gate
	n.score, err = s.scorer.score(ctx, source, gate)
	n.Feedback = feedback
	return n, err
}

func (s search) prompt(nodes []node, c choice) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Goal: %s\nScoring: %s\n%s\n", s.Statement, s.HowScored, s.scorer.contract())
	if s.Mode != modeJudge {
		fmt.Fprintf(&b, "It has %.0f seconds and no network. Available: %s.\n", candidateTimeout.Seconds(), strings.Join(append([]string{"the standard library"}, s.Packages...), ", "))
	}
	if top := best(nodes); s.Algorithm == "openevolve" {
		fmt.Fprintf(&b, "The best score so far is %.4f. %.300s\n", top.Value, top.Feedback)
	}
	if other := nodes[c.inspiration]; c.inspiration != c.parent {
		fmt.Fprintf(&b, "\nA different approach, with score %.4f:\n%s", other.Value, model.Fence(other.Source))
	}
	parent := nodes[c.parent]
	fmt.Fprintf(&b, "\nThe current version, with score %.4f of 1:\n%s\nFeedback: %s\n", parent.Value, model.Fence(parent.Source), cmp.Or(parent.Feedback, "none"))
	b.WriteString("\nImprove the current version. Describe your change in one sentence, then give the complete new version in one fenced block.")
	if s.Search.PriorExponent > 0 {
		b.WriteString(" End with \"PROMISE: N\", where N from 1 to 10 rates how far this approach could go.")
	}
	return b.String()
}
