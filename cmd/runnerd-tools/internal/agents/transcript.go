package agents

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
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

// minShownOutput is the size of a tool result that is not shortened further.
const minShownOutput = 1024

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

	// These are not part of the layout.
	Reasoning string `json:"reasoning,omitempty"`
	Omitted   int    `json:"omitted,omitempty"` // bytes in the middle of Output that the model does not see
}

func (e entry) size() int { return len(e.Content) + len(e.Reasoning) + len(e.Input) + e.shownBytes() }

func (e entry) shownBytes() int { return len(e.Output) - e.Omitted }

// shownOutput returns what the model sees of a tool's result.
func (e entry) shownOutput() string {
	if e.Omitted == 0 {
		return e.Output
	}
	head := e.shownBytes() / 2
	return strings.ToValidUTF8(fmt.Sprintf("%s\n[... %d bytes omitted to fit your context window; ask for less at a time ...]\n%s",
		e.Output[:head], e.Omitted, e.Output[head+e.Omitted:]), "")
}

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

// activity describes the current step in a progress notification.
func (t *transcript) activity() string {
	if uses := t.pending(); len(uses) > 0 {
		return fmt.Sprintf("turn %d, calling %.64q", t.Turns, uses[0].Name)
	}
	return fmt.Sprintf("waiting for the model after %d turns and %d tokens", t.Turns, t.Usage.Total)
}

// context returns the entries that the model sees.
func (t *transcript) context() []entry {
	if t.Prompt < t.Kept {
		return append([]entry{t.Entries[t.Prompt]}, t.Entries[t.Kept:]...)
	}
	return t.Entries[t.Kept:]
}

func (t *transcript) size() (size int) {
	for _, e := range t.context() {
		size += e.size()
	}
	return size
}

// shorten makes a context smaller after the model refused it, and reports whether it
// could. It halves the longest tool result if that is most of the context, or if no turn can be dropped.
func (t *transcript) shorten() bool {
	size, before, longest := t.size(), t.Kept, &t.Entries[t.Kept]
	for i := t.Kept; i < len(t.Entries); i++ {
		if t.Entries[i].shownBytes() > longest.shownBytes() {
			longest = &t.Entries[i]
		}
	}
	if shown := longest.shownBytes(); shown <= max(size/2, minShownOutput) {
		if t.compact(size - 1); t.Kept != before || shown <= minShownOutput {
			return t.Kept != before
		}
	}
	longest.Omitted += longest.shownBytes() / 2
	return true
}

// compact drops the oldest turns from a context of over limit bytes. It keeps the
// task's prompt and the latest turn. It goes down to half the limit, so that the
// server's prefix cache stays valid for several turns.
func (t *transcript) compact(limit int) {
	size, before := t.size(), t.Kept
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
		system += "\n\nEarlier turns were removed to save space. Check the workspace for what you have done." + t.droppedPlan()
	}
	out := []model.Message{{Role: "system", Content: system}}
	for _, e := range t.context() {
		switch e.Type {
		case typeMessage:
			out = append(out, model.Message{Role: e.Role, Content: e.Content, Reasoning: e.Reasoning})
		case typeToolUse:
			last := &out[len(out)-1]
			last.ToolCalls = append(last.ToolCalls, model.ToolCall{ID: e.ToolCallID, Name: e.Name, Arguments: string(e.Input)})
		case typeToolResult:
			out = append(out, model.Message{Role: "tool", Content: e.shownOutput(), ToolCallID: e.ToolCallID})
		}
	}
	return out
}

// droppedPlan returns the plan as it was at the last compaction, for the system prompt.
func (t *transcript) droppedPlan() string {
	for _, e := range slices.Backward(t.Entries[:t.Kept]) {
		if e.Type == typeToolResult && e.Name == "update_plan" && strings.Contains(e.Output, `{"plan":[`) {
			return "\nYour plan at that point: " + e.Output
		}
	}
	return ""
}

func jsonLines(entries []entry) []byte {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	for _, e := range entries {
		e.Reasoning, e.Omitted = "", 0
		_ = encoder.Encode(e) // Input is valid JSON
	}
	return out.Bytes()
}
