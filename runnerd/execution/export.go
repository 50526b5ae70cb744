package execution

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"

	"skerry.internal/proto/ids"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/journal"
)

const (
	exportChunk = 512 << 10
	// maxImport is far above the default limits of a log.
	maxImport = 4 << 30
)

// logFiles match what is needed to read a finished execution's output.
var logFiles = []string{"log/*", "exit.json"}

// copiedFile in an execution's directory says that its log has been copied to or from another runner.
const copiedFile = "copied"

// markCopied ignores a failure, which only lets retention keep the log longer.
func (h *HeldRecords) markCopied(id string) {
	_ = os.WriteFile(filepath.Join(h.logs.dir(id), copiedFile), nil, 0o600)
}

// Export sends the record of an agent's finished execution, then its log.
func (h *HeldRecords) Export(ctx context.Context, agent, id string, send func(*skerryv1.ExecutionPart) error) error {
	err := h.export(ctx, agent, id, send)
	if err == nil {
		h.markCopied(id)
	}
	return err
}

func (h *HeldRecords) export(ctx context.Context, agent, id string, send func(*skerryv1.ExecutionPart) error) error {
	r, err := h.journal.Execution(ctx, id)
	if errors.Is(err, journal.ErrNotFound) || err == nil && (r.Agent != agent || !skerryv1.Terminal(r.State)) {
		return live.Missing(id)
	}
	if err == nil {
		err = send(&skerryv1.ExecutionPart{Record: r})
	}
	if err != nil || outputBytes(r) == 0 {
		return err
	}
	dir := os.DirFS(h.logs.shown(id))
	for _, pattern := range logFiles {
		names, _ := fs.Glob(dir, pattern) // retention may have removed them
		for _, name := range names {
			if err := exportFile(dir, name, send); err != nil {
				return err
			}
		}
	}
	return nil
}

func exportFile(dir fs.FS, name string, send func(*skerryv1.ExecutionPart) error) error {
	f, err := dir.Open(name)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	for {
		data, err := io.ReadAll(io.LimitReader(f, exportChunk))
		if err != nil || len(data) == 0 {
			return err
		}
		if err := send(&skerryv1.ExecutionPart{File: name, Data: data}); err != nil {
			return err
		}
	}
}

// Import stores the parts that follow the record r in another runner's Export, and then r.
func (h *HeldRecords) Import(ctx context.Context, r *skerryv1.Execution, parts iter.Seq2[*skerryv1.ExecutionPart, error]) error {
	if _, err := ids.Parse(ids.Execution, r.GetId()); err != nil || !skerryv1.Terminal(r.GetState()) || r.GetVerdict() == nil || h.live.Find(r.GetId()) != nil {
		return problem.Invalid("record", "call through a coordinator", "is not a finished execution")
	}
	known, err := h.journal.Execution(ctx, r.Id)
	if err == nil && (skerryv1.Terminal(known.State) || known.Agent != r.Agent) {
		return nil
	}
	dir := filepath.Join(h.logs.root, r.Id)
	if err := os.RemoveAll(dir); err != nil { // of an interrupted import
		return err
	}
	if err := importFiles(dir, parts); err != nil {
		return err
	}
	h.markCopied(r.Id)
	return h.journal.Import(ctx, r)
}

func importFiles(dir string, parts iter.Seq2[*skerryv1.ExecutionPart, error]) error {
	size := 0
	for part, err := range parts {
		if err != nil {
			return err
		}
		if size += len(part.GetData()); size > maxImport || !isLogFile(part.GetFile()) {
			return problem.Invalid("file", "call through a coordinator", "is not part of a log")
		}
		if err := appendSynced(filepath.Join(dir, part.GetFile()), part.GetData()); err != nil {
			return err
		}
	}
	return nil
}

func isLogFile(name string) bool {
	for _, pattern := range logFiles {
		if ok, _ := path.Match(pattern, name); ok && fs.ValidPath(name) {
			return true
		}
	}
	return false
}

func appendSynced(name string, data []byte) error {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}
