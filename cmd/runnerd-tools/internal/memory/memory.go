// Package memory searches an agent's notes, transcripts and project records.
//
// Each search first indexes the memory files that have changed. If that takes over 10 seconds, the
// search returns literal matches and says so. Matches are ranked with BM25.
//
// The session tools read agents/AGENT/sessions in the workspace. There, sessions.json has a summary
// and an update time for each session ID, and ID.log.jsonl, or else ID.jsonl, has one entry per line.
package memory

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"connectrpc.com/connect"
	"modernc.org/sqlite"

	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	indexFile = "memory-1.db"
	// indexWait is how long a search waits for the index before it scans the files.
	indexWait = 10 * time.Second
)

// New registers the tools.
func New(w *toolkit.Worker) error {
	toolkit.Handle(w, "memory_search", (&notes{w: w, turn: make(chan struct{}, 1)}).search)
	toolkit.Handle(w, "session_search", sessions{w}.search)
	toolkit.Handle(w, "session_list", sessions{w}.list)
	toolkit.Handle(w, "session_history", sessions{w}.history)
	toolkit.Handle(w, "query_graph", func(ctx context.Context, call toolkit.Call, a toolspec.Query) (toolkit.Result, error) {
		return queryGraph(ctx, w.API(call.Credential), a.Query)
	})
	return nil
}

type notes struct {
	w *toolkit.Worker

	turn    chan struct{} // guards the fields below
	index   index
	indexed string // digest of the snapshot
}

func (n *notes) search(ctx context.Context, call toolkit.Call, a toolspec.Query) (toolkit.Result, error) {
	s, err := head(ctx, n.w.API(call.Credential))
	if err = cmp.Or(checkQuery(a.Query), err); err != nil {
		return toolkit.Result{}, err
	}
	waiting, cancel := context.WithTimeout(ctx, indexWait)
	defer cancel()
	var hits []hit
	done := make(chan error, 1)
	select {
	case <-waiting.Done():
	case n.turn <- struct{}{}:
		n.w.Go(func(ctx context.Context) { // a long update outlives the call
			defer func() { <-n.turn }()
			var err error
			if hits, err = n.lookUp(ctx, s, a.Query); errors.As(err, new(*sqlite.Error)) {
				_, _ = n.index.Close(), os.Remove(indexFile)
				n.index, n.indexed = index{}, ""
				hits, err = n.lookUp(ctx, s, a.Query)
			}
			done <- err
		})
	}
	select {
	case err := <-done:
		return toolkit.Result{Value: map[string]any{"hits": hits}}, err
	case <-waiting.Done():
		return scan(ctx, s, a.Query)
	}
}

func (n *notes) lookUp(ctx context.Context, s snapshot, query string) (_ []hit, err error) {
	if n.index.DB == nil {
		if n.index, err = openIndex(ctx, indexFile); err != nil {
			return nil, err
		}
	}
	if s.digest != n.indexed || s.digest == "" {
		n.indexed = ""
		daily, err := s.list(ctx, "memory", "**/*.md")
		curated, other := s.list(ctx, "", "MEMORY.md")
		if err = cmp.Or(err, other); err == nil {
			err = n.index.update(ctx, append(daily, curated...), s.text)
		}
		if err != nil {
			return nil, err
		}
		n.indexed = s.digest
	}
	return n.index.search(ctx, query)
}

func scan(ctx context.Context, s snapshot, query string) (toolkit.Result, error) {
	res, err := s.files.GrepFiles(ctx, connect.NewRequest(&skerryv1.GrepFilesRequest{Pattern: query, Glob: "/workspace/{MEMORY.md,memory/**/*.md}", Limit: maxHits, Snapshot: s.digest}))
	if err != nil {
		return toolkit.Result{}, err
	}
	hits := []hit{}
	for _, m := range res.Msg.Matches {
		hits = append(hits, hit{Path: m.Path, Line: m.Line, Content: m.Text})
	}
	return toolkit.Result{Value: map[string]any{"hits": hits, "note": "the index is still being built; these are unranked literal matches"}}, nil
}
