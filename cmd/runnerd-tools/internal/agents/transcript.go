package agents

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/model"
)

// Types of transcript entries.
const (
	typeMessage    = "message"
	typeToolUse    = "tool_use"
	typeToolResult = "tool_result"
	typeCompaction = "compaction"
)

// entry is one line of a session file in AgentScope's layout.
type entry struct {
	Type       string          `json:"type"`
	ID         string          `json:"id"`
	ParentID   *string         `json:"parentId"`
	Timestamp  time.Time       `json:"timestamp"`
	Role       string          `json:"role,omitempty"`
	Content    string          `json:"content,omitempty"`
	ToolCallID string          `json:"toolCallId,omitempty"`
	Name       string          `json:"name,omitempty"`
	Input      json.RawMessage `json:"input,omitempty"`
	Output     string          `json:"output,omitempty"`
	FirstKept  string          `json:"firstKeptEntryId,omitempty"`
}

func (e entry) size() int { return len(e.Content) + len(e.Input) + len(e.Output) }

// transcript is a session's conversation and the progress of its latest task.
type transcript struct {
	Entries []entry
	Kept    int // index of the first entry that compaction has not dropped

	Task   string
	Prompt int // index of the task's first message
	Turns  int
	Usage  model.Usage
}

func (t *transcript) add(e entry) {
	e.ID, e.Timestamp = fmt.Sprint("e", len(t.Entries)+1), time.Now().UTC()
	if len(t.Entries) > 0 {
		e.ParentID = new(t.last().ID)
	}
	t.Entries = append(t.Entries, e)
}

func (t *transcript) last() entry { return t.Entries[len(t.Entries)-1] }

// answer returns the model's final reply, if it has given one.
func (t *transcript) answer() string {
	if t.last().Role != "assistant" {
		return ""
	}
	return t.last().Content
}

// begin starts or resumes a task. Interrupted tool calls are never repeated.
func (t *transcript) begin(task, prompt string) {
	for _, use := range t.pending() {
		t.addResult(use, unknownOutcome)
	}
	if t.Task != task {
		t.Task, t.Prompt, t.Turns, t.Usage = task, len(t.Entries), 0, model.Usage{}
		t.add(entry{Type: typeMessage, Role: "user", Content: prompt})
	}
}

func (t *transcript) addResult(use entry, output string) {
	t.add(entry{Type: typeToolResult, ToolCallID: use.ToolCallID, Name: use.Name, Output: output})
}

// pending returns the tool calls that have no result.
func (t *transcript) pending() (uses []entry) {
	for _, e := range t.Entries {
		switch e.Type {
		case typeToolUse:
			uses = append(uses, e)
		case typeToolResult:
			uses = slices.DeleteFunc(uses, func(use entry) bool { return use.ToolCallID == e.ToolCallID })
		}
	}
	return uses
}

// context returns the entries that the model sees.
func (t *transcript) context() []entry {
	if t.Prompt < t.Kept {
		return append([]entry{t.Entries[t.Prompt]}, t.Entries[t.Kept:]...)
	}
	return t.Entries[t.Kept:]
}

// compact drops the oldest turns from a context of over limit bytes. It keeps the
// task's prompt and the latest turn. It goes down to half the limit, so that the
// server's prefix cache stays valid for several turns.
func (t *transcript) compact(limit int) {
	size, before := 0, t.Kept
	for _, e := range t.context() {
		size += e.size()
	}
	if size <= limit {
		return
	}
	for i := t.Kept; i < len(t.Entries); i++ {
		if role := t.Entries[i].Role; role == "user" || role == "assistant" && i > t.Prompt+1 {
			if t.Kept = i; size <= limit/2 {
				break
			}
		}
		if i != t.Prompt {
			size -= t.Entries[i].size()
		}
	}
	if t.Kept != before {
		t.add(entry{Type: typeCompaction, FirstKept: t.Entries[t.Kept].ID})
	}
}

func (t *transcript) messages(system string) []model.Message {
	if t.Kept > 0 {
		system += "\n\nEarlier turns were removed to save space. Check the workspace for what you have done."
	}
	out := []model.Message{{Role: "system", Content: system}}
	for _, e := range t.context() {
		switch e.Type {
		case typeMessage:
			out = append(out, model.Message{Role: e.Role, Content: e.Content})
		case typeToolUse:
			last := &out[len(out)-1]
			last.ToolCalls = append(last.ToolCalls, model.ToolCall{ID: e.ToolCallID, Name: e.Name, Arguments: string(e.Input)})
		case typeToolResult:
			out = append(out, model.Message{Role: "tool", Content: e.Output, ToolCallID: e.ToolCallID})
		}
	}
	return out
}

func jsonLines(entries []entry) []byte {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	for _, e := range entries {
		_ = encoder.Encode(e) // Input is valid JSON
	}
	return out.Bytes()
}
