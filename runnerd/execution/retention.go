package execution

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"skerry.internal/proto/ids"
)

const retentionInterval = 10 * time.Minute

// StartRetention removes, now and then, the directories (logs) of executions
// that ended long ago or are beyond the number kept. Of their
// records the text goes too.
func (e *Engine) StartRetention() {
	e.wg.Go(func() {
		tick := time.NewTicker(retentionInterval)
		defer tick.Stop()
		for {
			e.retain()
			select {
			case <-tick.C:
			case <-e.ctx.Done():
				return
			}
		}
	})
}

// retain looks at directories from the newest to the oldest: their names sort by time.
func (e *Engine) retain() {
	entries, err := os.ReadDir(e.cfg.Dir)
	if err != nil {
		e.log.Error("retention", "err", err)
		return
	}
	oldest := e.cfg.Now().Add(-e.cfg.KeepLogs)
	kept := 0
	var gone []string
	for i := len(entries) - 1; i >= 0; i-- {
		name, _, _ := strings.Cut(entries[i].Name(), ".")
		id, err := ids.Parse(ids.Execution, name)
		if err != nil || e.find(name) != nil {
			continue
		}
		if kept < e.cfg.KeepExecutions && id.Time().After(oldest) {
			kept++
			continue
		}
		if e.discard(entries[i]) {
			gone = append(gone, name)
		}
	}
	e.trim(gone)
}

// trim removes the text from the records of executions whose logs are gone.
func (e *Engine) trim(gone []string) {
	if len(gone) == 0 {
		return
	}
	if err := e.journal.Trim(e.ctx, gone); err != nil && e.ctx.Err() == nil {
		e.log.Error("retention", "err", err)
	}
}

func (e *Engine) discard(entry fs.DirEntry) bool {
	err := os.RemoveAll(filepath.Join(e.cfg.Dir, entry.Name()))
	if err != nil {
		e.log.Error("retention", "execution", entry.Name(), "err", err)
	}
	return err == nil
}

// Logs returns the host paths of the executions' logs, by agent.
func (e *Engine) Logs(ctx context.Context) (map[string][]string, error) {
	entries, err := os.ReadDir(e.cfg.Dir)
	paths := map[string][]string{}
	for _, entry := range entries {
		id, _, _ := strings.Cut(entry.Name(), ".")
		if agent, _, err := e.Owner(ctx, id); err == nil { // prepared sandboxes have none
			paths[agent] = append(paths[agent], filepath.Join(e.cfg.Dir, entry.Name()))
		}
	}
	return paths, errors.Join(err, ctx.Err())
}

// DropLogs removes the logs of an agent's finished executions, as retention would.
func (e *Engine) DropLogs(ctx context.Context, agent string) error {
	logs, err := e.Logs(ctx)
	var gone []string
	for _, path := range logs[agent] {
		if id, _, _ := strings.Cut(filepath.Base(path), "."); !e.Live(id) {
			err, gone = errors.Join(err, os.RemoveAll(path)), append(gone, id)
		}
	}
	e.trim(gone)
	return err
}
