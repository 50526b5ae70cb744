package agents

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"

	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/internal/format/textfile"
	"skerry.internal/proto/problem"
)

const maxIndexBytes = 32 << 20

// publisher writes transcripts to the parent's workspace.
type publisher struct {
	mu sync.Mutex // held while an index is rewritten
}

// write returns the path of the full log. It leaves an index that it cannot parse unchanged.
func (p *publisher) write(ctx context.Context, home remote.Workspace, t *task, history *transcript) (string, error) {
	dir := "agents/" + t.AgentID + "/sessions/"
	if err := home.CheckDir(ctx, dir); err != nil {
		return "", err
	}
	log, indexPath := dir+t.AgentKey+".log.jsonl", dir+"sessions.json"
	files := map[string][]byte{log: jsonLines(history.Entries), dir + t.AgentKey + ".jsonl": jsonLines(history.context())}
	p.mu.Lock()
	defer p.mu.Unlock()
	index, err := home.Read(ctx, indexPath, maxIndexBytes)
	if problem.Of(err).GetReason() == problem.NotFound {
		index, err = []byte(`{"version":1,"sessions":{}}`), nil
	}
	if err == nil {
		index, err = addToIndex(index, t.AgentKey, map[string]any{"summary": t.Description, "updatedAt": history.last().Timestamp})
	}
	if err == nil {
		files[indexPath] = index
	} else {
		err = fmt.Errorf("update %s: %w", indexPath, err)
	}
	return log, errors.Join(err, home.Write(ctx, files))
}

func addToIndex(data []byte, id string, item any) ([]byte, error) {
	data, err := textfile.Decode(data)
	if err != nil {
		return nil, err
	}
	var index map[string]any
	if err := json.Unmarshal(data, &index); err != nil {
		return nil, err
	}
	sessions, ok := index["sessions"].(map[string]any)
	if !ok {
		return nil, errors.New("sessions is not an object")
	}
	sessions[id] = item
	return json.MarshalIndent(index, "", "  ")
}
