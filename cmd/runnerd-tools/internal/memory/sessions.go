package memory

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const listedSessions = 200

// sessions reads the transcripts in agents/AGENT/sessions.
type sessions struct{ w *toolkit.Worker }

type entry struct {
	File    string `json:"file,omitempty"`
	ID      any    `json:"id"`
	Role    string `json:"role"`
	Content string `json:"content"`
	message bool
}

// entries parses a transcript. It counts the lines that are not entries, such as one cut off by a crash.
func entries(text string) (all []entry, skipped int) {
	for line := range strings.Lines(text) {
		var e struct {
			Type, Role                          string
			ID, Content, Summary, Input, Output any
		}
		if json.Unmarshal([]byte(line), &e) == nil {
			all = append(all, entry{ID: e.ID, Role: cmp.Or(e.Role, e.Type), Content: flatten([]any{e.Content, e.Summary, e.Input, e.Output}), message: e.Type == "message"})
		} else if strings.TrimSpace(line) != "" {
			skipped++
		}
	}
	return all, skipped
}

// flatten returns the text in a JSON value, without its keys.
func flatten(value any) string {
	var parts []string
	switch v := value.(type) {
	case string:
		return v
	case []any:
		for _, item := range v {
			parts = append(parts, flatten(item))
		}
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(v)) {
			if key != "type" {
				parts = append(parts, flatten(v[key]))
			}
		}
	}
	return strings.Join(slices.DeleteFunc(parts, func(s string) bool { return s == "" }), " ")
}

// files returns an agent's session files by path, or every agent's.
func (s sessions) files(ctx context.Context, call toolkit.Call, agent string) (snapshot, map[string]*skerryv1.FileInfo, error) {
	at, err := head(ctx, s.w.API(call.Credential))
	if err != nil {
		return at, nil, err
	}
	all, err := at.list(ctx, "agents", "*/sessions/{*.jsonl,sessions.json}")
	found := map[string]*skerryv1.FileInfo{}
	for _, f := range all {
		if agent == "" || path.Dir(f.Path)+"/" == directory(agent) {
			found[f.Path] = f
		}
	}
	return at, found, err
}

func directory(agent string) string { return "agents/" + agent + "/sessions/" }

func (s sessions) search(ctx context.Context, call toolkit.Call, a toolspec.SessionSearch) (toolkit.Result, error) {
	at, files, err := s.files(ctx, call, a.Agent)
	if err = cmp.Or(checkQuery(a.Query), err); err != nil {
		return toolkit.Result{}, err
	}
	matches, most := []entry{}, cmp.Or(int(a.Max), 10)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		// The log has everything that the compacted file has.
		if stem, ok := strings.CutSuffix(name, ".jsonl"); !ok || files[stem+".log.jsonl"] != nil || len(matches) == most {
			continue
		}
		text, err := at.text(ctx, files[name])
		if err != nil {
			return toolkit.Result{}, err
		}
		all, _ := entries(text)
		for _, e := range all {
			if shown, found := excerpt(e.Content, a.Query, 200); found && len(matches) < most {
				matches = append(matches, entry{File: name, ID: e.ID, Role: e.Role, Content: shown})
			}
		}
	}
	return toolkit.Result{Value: map[string]any{"matches": matches}}, nil
}

type summary struct {
	ID      string `json:"id"`
	Summary string `json:"summary,omitempty"`
	Updated any    `json:"updatedAt"`
}

func (s sessions) list(ctx context.Context, call toolkit.Call, a toolspec.SessionList) (toolkit.Result, error) {
	at, files, err := s.files(ctx, call, a.Agent)
	known := struct{ Sessions map[string]summary }{map[string]summary{}}
	for name, f := range files {
		if stem, ok := strings.CutSuffix(path.Base(name), ".jsonl"); ok {
			known.Sessions[strings.TrimSuffix(stem, ".log")] = summary{Updated: f.Mtime.AsTime().Format(time.RFC3339)}
		}
	}
	if f := files[directory(a.Agent)+"sessions.json"]; f != nil {
		var text string
		text, err = at.text(ctx, f)
		_ = json.Unmarshal([]byte(text), &known) // without a valid index, the file names remain
	}
	all := []summary{}
	for id, one := range known.Sessions {
		all = append(all, summary{id, fmt.Sprintf("%.200s", one.Summary), one.Updated})
	}
	slices.SortFunc(all, func(a, b summary) int {
		return strings.Compare(fmt.Sprint(b.Updated, b.ID), fmt.Sprint(a.Updated, a.ID))
	})
	out := map[string]any{"sessions": all[:min(len(all), listedSessions)], "total": len(all)}
	if len(all) == 0 {
		out["note"] = "agentId is a directory in agents/, such as general-purpose"
	}
	return toolkit.Result{Value: out}, err
}

func (s sessions) history(ctx context.Context, call toolkit.Call, a toolspec.SessionHistory) (toolkit.Result, error) {
	at, files, err := s.files(ctx, call, a.Agent)
	if err != nil {
		return toolkit.Result{}, err
	}
	stem := directory(a.Agent) + a.Session
	f := cmp.Or(files[stem+".log.jsonl"], files[stem+".jsonl"])
	if f == nil {
		return toolkit.Result{}, problem.Missing("sessionId", "agent %.64q has no such session; see session_list", a.Agent)
	}
	text, err := at.text(ctx, f)
	all, skipped := entries(text)
	all = slices.DeleteFunc(all, func(e entry) bool { return !e.message || e.Content == "" })
	last := []entry{}
	for _, e := range all[max(0, len(all)-cmp.Or(int(a.Last), 20)):] {
		e.Content = fmt.Sprintf("%.500s", e.Content)
		last = append(last, e)
	}
	return toolkit.Result{Value: map[string]any{"messages": last, "total": len(all), "unreadableLines": skipped}}, err
}
