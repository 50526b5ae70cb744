package agents

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/cmd/runnerd-tools/internal/jsondir"
	"skerry.internal/cmd/runnerd-tools/internal/model"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

// Statuses of a task.
const (
	running   = "running"
	completed = "completed"
	failed    = "failed"
	cancelled = "cancelled"
)

const (
	maxUnfinished = 64
	maxRemembered = 1000 // tasks, and sessions
)

// session is a conversation with a subagent. It is immutable.
type session struct {
	Key, Label string
	Def        definition
	Created    time.Time
}

// report is what the parent sees of a task.
type report struct {
	ID          string          `json:"task_id"`
	AgentID     string          `json:"agent_id"`
	AgentKey    string          `json:"agent_key"`
	Description string          `json:"description"`
	Status      string          `json:"status"`
	Created     time.Time       `json:"created_at"`
	Error       string          `json:"error,omitempty"`
	Turns       int             `json:"turns,omitempty"`
	Usage       model.Usage     `json:"usage,omitzero"`
	Structured  json.RawMessage `json:"structured,omitempty"`
	Workspace   string          `json:"workspace,omitempty"`
	OutputPath  string          `json:"outputPath,omitempty"`
	Transcript  string          `json:"transcript,omitempty"`
	Warning     string          `json:"warning,omitempty"`
}

// task is the work on one message of a session.
type task struct {
	report
	Answer   string
	Session  session
	Call     toolkit.Call
	Prompt   string
	Inputs   []string
	Schema   json.RawMessage `json:",omitempty"`
	Deadline time.Time
	Slot     int     // number of the scratch child, from 1
	Staged   *string // its snapshot with the inputs
	// Unclaimed is the fingerprint of the call that started the task, until a call has reported it.
	Unclaimed string `json:",omitempty"`
	// Blocking says that the caller waits for the end, and may have no tool that takes a task's id.
	Blocking bool `json:",omitempty"`

	cancel   context.CancelCauseFunc
	done     chan struct{}
	waiters  *toolkit.Waiters
	activity *atomic.Pointer[string]
}

// registry keeps sessions and tasks durably. Callers get copies.
type registry struct {
	sessionDir  jsondir.Dir[session]
	taskDir     jsondir.Dir[task]
	transcripts jsondir.Dir[transcript]

	mu       sync.Mutex
	sessions []*session // oldest first
	tasks    []*task    // oldest first
}

func openRegistry(dir string, log *slog.Logger) *registry {
	r := &registry{sessionDir: jsondir.Dir[session](filepath.Join(dir, "sessions")), taskDir: jsondir.Dir[task](filepath.Join(dir, "tasks")),
		transcripts: jsondir.Dir[transcript](filepath.Join(dir, "transcripts"))}
	r.sessions, r.tasks = r.sessionDir.All(log), r.taskDir.All(log)
	slices.SortFunc(r.sessions, func(a, b *session) int { return a.Created.Compare(b.Created) })
	slices.SortFunc(r.tasks, func(a, b *task) int { return a.Created.Compare(b.Created) })
	for _, t := range r.tasks {
		t.waiters = new(toolkit.Waiters)
	}
	return r
}

func matching[T any](all []*T, match func(*T) bool) (out []T) {
	for _, item := range all {
		if match(item) {
			out = append(out, *item)
		}
	}
	return out
}

func isRunning(t *task) bool { return t.Status == running }

func (r *registry) findTasks(match func(*task) bool) []task {
	r.mu.Lock()
	defer r.mu.Unlock()
	return matching(r.tasks, match)
}

func (r *registry) findSessions(match func(*session) bool) []session {
	r.mu.Lock()
	defer r.mu.Unlock()
	return matching(r.sessions, match)
}

func (r *registry) task(id string) (task, error) {
	if found := r.findTasks(func(t *task) bool { return t.ID == id }); found != nil {
		return found[0], nil
	}
	return task{}, toolkit.Missing("task_id", "call task_list", "no task %q", id)
}

// takeOver joins the waiters of a task whose call was interrupted.
func (r *registry) takeOver(fingerprint string) (task, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.tasks {
		if t.Unclaimed == fingerprint && time.Since(t.Deadline) < toolspec.RepeatWithin && t.waiters.TakeOver() {
			return *t, true
		}
	}
	return task{}, false
}

// claim records that a call has reported a task, so that the same call starts a new one.
func (r *registry) claim(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, t := range r.tasks {
		if t.ID == id && t.Unclaimed != "" {
			t.Unclaimed = ""
			_ = r.taskDir.Put(id, t) // on a full disk, it holds until the worker exits
		}
	}
}

// add stores a new session, a new task, or both. A refusal stores neither.
func (r *registry) add(s *session, t *task) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.admit(s, t); err != nil {
		return err
	}
	if s != nil {
		if err := r.sessionDir.Put(s.Key, s); err != nil {
			return err
		}
		r.sessions = append(r.sessions, s)
	}
	if t != nil {
		if err := r.taskDir.Put(t.ID, t); err != nil {
			return err
		}
		r.tasks = append(r.tasks, new(*t))
	}
	r.prune()
	return nil
}

func (r *registry) admit(s *session, t *task) error {
	if s != nil && s.Label != "" && slices.ContainsFunc(r.sessions, func(other *session) bool { return other.Label == s.Label }) {
		err := problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "choose another, or call agent_send", "%q is in use", s.Label)
		err.Field = "label"
		return err
	}
	if t == nil {
		return nil
	}
	remedy := "wait with task_output, or call task_cancel"
	if t.Blocking {
		remedy = "repeat the call after a task has ended"
	}
	if other := r.workOf(t.AgentKey); other != nil {
		return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, remedy, "the subagent is still working on %s", other[0].ID)
	}
	if len(matching(r.tasks, isRunning)) >= maxUnfinished {
		return problem.Limit("", fmt.Sprintf("%d unfinished tasks", maxUnfinished), remedy)
	}
	return nil
}

func (r *registry) workOf(key string) []task {
	return matching(r.tasks, func(t *task) bool { return isRunning(t) && t.AgentKey == key })
}

// prune forgets the oldest finished task and the oldest idle session, if there are too many.
func (r *registry) prune() {
	if len(r.tasks) > maxRemembered {
		i := slices.IndexFunc(r.tasks, func(t *task) bool { return !isRunning(t) })
		r.taskDir.Delete(r.tasks[i].ID)
		r.tasks = slices.Delete(r.tasks, i, i+1)
	}
	if len(r.sessions) > maxRemembered {
		i := slices.IndexFunc(r.sessions, func(s *session) bool { return r.workOf(s.Key) == nil })
		r.sessionDir.Delete(r.sessions[i].Key)
		r.transcripts.Delete(r.sessions[i].Key)
		r.sessions = slices.Delete(r.sessions, i, i+1)
	}
}

// update replaces a running task. Only its own goroutine calls it.
func (r *registry) update(t *task) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.replace(t)
}

func (r *registry) replace(t *task) error {
	i := slices.IndexFunc(r.tasks, func(old *task) bool { return old.ID == t.ID })
	t.Unclaimed = r.tasks[i].Unclaimed // calls own this field
	r.tasks[i] = new(*t)
	return r.taskDir.Put(t.ID, t)
}

// claimSlot gives a task the lowest scratch child that is free.
func (r *registry) claimSlot(t *task) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for slot := 1; t.Slot == 0; slot++ {
		if !slices.ContainsFunc(r.tasks, func(other *task) bool { return isRunning(other) && other.Slot == slot }) {
			t.Slot = slot
		}
	}
	return r.replace(t)
}
