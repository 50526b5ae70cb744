package execution

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"skerry.internal/proto/ids"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/files/visitors"
	"skerry.internal/runnerd/journal"
)

const retentionInterval = 10 * time.Minute

// maxAwaited limits the logs that are kept beyond keepMost, because the runner that held their execution has not fetched them.
const maxAwaited = 1000

// awaitedFor is how long such a log is kept at least, whatever this runner's own retention is.
const awaitedFor = 30 * 24 * time.Hour

// erasePage is how many records are read or deleted in one step.
const erasePage = 500

// Retention lists and removes the files and records of finished executions.
type Retention struct {
	root     string
	keepFor  time.Duration
	keepMost int
	ids      *live.IDSource
	journal  *journal.Journal
	queries  *Queries
	log      *slog.Logger
	now      func() time.Time
	open     context.Context //nolint:containedctx // ends when the engine stops
}

// retain looks at directories from the newest to the oldest: their names sort by time.
func (r *Retention) retain() {
	entries, err := os.ReadDir(r.root)
	if err != nil {
		r.log.Error("retention", "err", err)
		return
	}
	oldest := r.now().Add(-r.keepFor)
	oldestAwaited := r.now().Add(-max(r.keepFor, awaitedFor))
	present, err := visitors.List(r.open, r.journal)
	if err != nil {
		if r.open.Err() == nil {
			r.log.Error("retention", "err", err)
		}
		return
	}
	kept, awaited, steps := 0, 0, 0
	var gone []string
	for i := len(entries) - 1; i >= 0; i-- {
		name, _, _ := strings.Cut(entries[i].Name(), ".")
		id, err := ids.Parse(ids.Execution, name)
		if err != nil || r.queries.Live(name) {
			continue
		}
		if kept < r.keepMost && id.Time().After(oldest) || r.queries.instances.Uses(name) {
			kept++
			continue
		}
		if awaited < maxAwaited && id.Time().After(oldestAwaited) && r.isAwaited(name) {
			awaited++
			continue
		}
		if steps < maxAwaited && id.Time().After(oldestAwaited) && r.isStepOf(present, name) {
			steps++
			continue
		}
		if err := os.RemoveAll(filepath.Join(r.root, entries[i].Name())); err != nil {
			r.log.Error("retention", "execution", entries[i].Name(), "err", err)
		} else {
			gone = append(gone, name)
		}
	}
	r.trim(gone)
}

// isAwaited reports whether another runner has held an execution, and has not fetched its log.
func (r *Retention) isAwaited(id string) bool {
	if !r.ids.Foreign(id) {
		return false
	}
	_, err := os.Stat(filepath.Join(r.root, id, copiedFile))
	return err != nil
}

// isStepOf reports whether an execution has changed a visitor's environment. Its log is read here until the visitor's copy is erased.
func (r *Retention) isStepOf(present []visitors.Visitor, id string) bool {
	if len(present) == 0 {
		return false
	}
	agent, workspace, err := r.queries.Owner(r.open, id)
	if err != nil {
		return false
	}
	_, err = ids.Parse(ids.Revision, workspace)
	return err == nil && slices.ContainsFunc(present, func(v visitors.Visitor) bool { return v.Agent == agent })
}

// trim removes the text from the records of executions whose logs are gone.
func (r *Retention) trim(gone []string) {
	if len(gone) == 0 {
		return
	}
	if err := r.journal.Trim(r.open, gone); err != nil && r.open.Err() == nil {
		r.log.Error("retention", "err", err)
	}
}

// Logs returns the host paths of the executions' logs, by agent.
func (r *Retention) Logs(ctx context.Context) (map[string][]string, error) {
	entries, err := os.ReadDir(r.root)
	paths := map[string][]string{}
	for _, entry := range entries {
		id, _, _ := strings.Cut(entry.Name(), ".")
		if agent, _, err := r.queries.Owner(ctx, id); err == nil { // prepared sandboxes have none
			paths[agent] = append(paths[agent], filepath.Join(r.root, entry.Name()))
		}
	}
	return paths, errors.Join(err, ctx.Err())
}

// DropLogs removes the logs of an agent's finished executions, as retention would.
func (r *Retention) DropLogs(ctx context.Context, agent string) error {
	logs, err := r.Logs(ctx)
	var gone []string
	for _, path := range logs[agent] {
		if id, _, _ := strings.Cut(filepath.Base(path), "."); !r.queries.Live(id) {
			err, gone = errors.Join(err, os.RemoveAll(path)), append(gone, id)
		}
	}
	r.trim(gone)
	return err
}

// Files lists the host paths of the logs and other files of executions.
func (r *Retention) Files(ids []string) (paths []string, err error) {
	sorted := slices.Sorted(slices.Values(ids))
	entries, err := os.ReadDir(r.root)
	for _, entry := range entries {
		id, _, _ := strings.Cut(entry.Name(), ".")
		if _, found := slices.BinarySearch(sorted, id); found {
			paths = append(paths, filepath.Join(r.root, entry.Name()))
		}
	}
	return paths, err
}

// Erase removes the files and then the records of an agent's finished executions.
func (r *Retention) Erase(ctx context.Context, agent string, ids []string) error {
	ids = slices.DeleteFunc(ids, r.queries.Live)
	paths, err := r.Files(ids)
	if err != nil {
		return err
	}
	for _, path := range paths {
		if err := os.RemoveAll(path); err != nil {
			return err
		}
	}
	for part := range slices.Chunk(ids, erasePage) {
		if err := r.journal.DeleteExecutions(ctx, agent, part); err != nil {
			return err
		}
	}
	return nil
}

// StartRetention removes, now and then, the directories (logs) of executions
// that ended long ago or are beyond the number kept. Of their
// records the text goes too.
func (e *Engine) StartRetention() {
	e.wg.Go(func() {
		tick := time.NewTicker(retentionInterval)
		defer tick.Stop()
		for {
			e.Retention.retain()
			select {
			case <-tick.C:
			case <-e.ctx.Done():
				return
			}
		}
	})
}
