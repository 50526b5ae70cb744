package agents

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/jsondir"
	"skerry.internal/cmd/runnerd-tools/internal/model"
	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/internal/api/wspath"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	defaultWait   = 30 * time.Second
	taskTimeout   = time.Hour
	untilFinished = 2 * taskTimeout
	maxInputBytes = 100000
	maxListed     = 100
)

// handlers are the tools.
type handlers struct{ *scheduler }

// New registers the tools, and resumes the tasks of a worker that was killed.
func New(w *toolkit.Worker) error {
	s := &scheduler{worker: w, log: slog.Default()}
	if err := w.Settings(&s.settings); err != nil {
		return err
	}
	s.model, s.store = model.New(s.settings, w.HTTP), openRegistry(".", s.log)
	s.active = make(chan struct{}, s.settings.ConcurrentTasks)
	h := handlers{s}
	toolkit.Handle(w, "task", h.task)
	toolkit.Handle(w, "agent_spawn", h.spawn)
	toolkit.Handle(w, "agent_send", h.send)
	toolkit.Handle(w, "agent_list", h.listAgents)
	toolkit.Handle(w, "invoke_agent", h.invoke)
	toolkit.Handle(w, "task_output", h.output)
	toolkit.Handle(w, "task_cancel", h.cancel)
	toolkit.Handle(w, "task_list", h.listTasks)
	for _, t := range s.store.findTasks(isRunning) {
		if err := s.start(t, s.store.update); err != nil {
			return err
		}
	}
	return nil
}

func (h handlers) newSession(ctx context.Context, call toolkit.Call, field, id string) (session, error) {
	def, err := loadDefinition(ctx, h.home(call), field, id)
	return session{Key: jsondir.NewID("sub_"), Def: def, Created: time.Now().UTC()}, cmp.Or(err, h.model.Check(field, def.Model))
}

func newTask(call toolkit.Call, s session, prompt string) task {
	now := time.Now().UTC()
	return task{Session: s, Call: call, Prompt: prompt, Deadline: now.Add(taskTimeout), report: report{ID: jsondir.NewID("task_"),
		AgentID: s.Def.ID, AgentKey: s.Key, Description: fmt.Sprintf("%.80s", prompt), Status: running, Created: now}}
}

// submit starts a task, with its session if that is new and can be continued, and waits.
// If the call repeats an interrupted one, it waits for that call's task instead.
func (h handlers) submit(ctx context.Context, s *session, t task, wait time.Duration, answerKey string) (toolkit.Result, error) {
	t.Unclaimed, t.Blocking, t.waiters = t.Call.Fingerprint(), wait == untilFinished, new(toolkit.Waiters)
	if earlier, ok := h.store.takeOver(t.Unclaimed); ok {
		return h.report(ctx, t.Call, earlier, wait, answerKey)
	}
	t.waiters.Join()
	if err := h.start(t, func(started *task) error { t = *started; return h.store.add(s, started) }); err != nil {
		return toolkit.Result{}, err
	}
	return h.report(ctx, t.Call, t, wait, answerKey)
}

// result waits for the task with an id.
func (h handlers) result(ctx context.Context, call toolkit.Call, id string, wait time.Duration) (toolkit.Result, error) {
	t, err := h.store.task(id)
	if err != nil {
		return toolkit.Result{}, err
	}
	t.waiters.Join()
	return h.report(ctx, call, t, wait, "result")
}

// report waits for a task and describes it. Each system has its own key for the answer.
func (h handlers) report(ctx context.Context, call toolkit.Call, t task, wait time.Duration, answerKey string) (toolkit.Result, error) {
	t, err := h.await(ctx, call, t, wait)
	if err != nil {
		return toolkit.Result{}, err
	}
	value, err := json.Marshal(t.report)
	if err != nil || t.Answer == "" && t.Status != completed {
		return toolkit.Result{Value: t.report}, err
	}
	answer, err := json.Marshal(t.Answer)
	whole := fmt.Sprintf("%s,%q:%s}", value[:len(value)-1], answerKey, answer)
	return toolkit.Result{Value: json.RawMessage(whole), Text: []string{string(value), t.Answer}}, err
}

func waitOf(n *uint32, unit time.Duration) time.Duration {
	if n == nil {
		return defaultWait
	}
	return time.Duration(*n) * unit
}

func (h handlers) task(ctx context.Context, call toolkit.Call, a toolspec.Task) (toolkit.Result, error) {
	s, err := h.newSession(ctx, call, "specialistId", cmp.Or(a.SpecialistID, a.SubagentType, generalPurpose))
	if err := cmp.Or(required("description", a.Description), required("prompt", a.Prompt), err, s.Def.narrow(a.Tools)); err != nil {
		return toolkit.Result{}, err
	}
	s.Def.Mode, s.Def.MaxTurns = scratch, cmp.Or(int(a.MaxTurns), s.Def.MaxTurns)
	t := newTask(call, s, a.Prompt)
	t.Description, t.Deadline = a.Description, t.Created.Add(cmp.Or(time.Duration(a.Timeout)*time.Second, taskTimeout))
	if a.Brief != nil {
		text, err := briefText(a.Brief)
		if err != nil {
			return toolkit.Result{}, err
		}
		t.Prompt, t.Schema = t.Prompt+text, a.Brief.OutputJSONSchema
	}
	for i, input := range a.InputPaths {
		path, err := wspath.Clean("path", input)
		if err := cmp.Or(err, h.home(call).CheckReadable(ctx, input)); err != nil {
			return toolkit.Result{}, remote.Blame(fmt.Sprintf("inputPaths[%d]", i), err)
		}
		t.Inputs, t.Prompt = append(t.Inputs, path), t.Prompt+"\nInput: /workspace/"+path
	}
	return h.submit(ctx, nil, t, untilFinished, "summary")
}

func (h handlers) spawn(ctx context.Context, call toolkit.Call, a toolspec.AgentSpawn) (toolkit.Result, error) {
	s, err := h.newSession(ctx, call, "agent_id", a.AgentID)
	if err != nil {
		return toolkit.Result{}, err
	}
	if s.Label = a.Label; strings.TrimSpace(a.Task) == "" {
		return toolkit.Result{Value: h.describe(s)}, h.store.add(&s, nil)
	}
	return h.submit(ctx, &s, newTask(call, s, a.Task), waitOf(a.Timeout, time.Second), "reply")
}

func (h handlers) send(ctx context.Context, call toolkit.Call, a toolspec.AgentSend) (toolkit.Result, error) {
	if (a.AgentKey == "") == (a.Label == "") {
		return toolkit.Result{}, problem.Invalid("agent_key", "give either agent_key or label", "the call must name exactly one subagent")
	}
	if err := required("message", a.Message); err != nil {
		return toolkit.Result{}, err
	}
	field, match := "agent_key", func(s *session) bool { return s.Key == a.AgentKey }
	if a.Label != "" {
		field, match = "label", func(s *session) bool { return s.Label == a.Label }
	}
	found := h.store.findSessions(match)
	if found == nil {
		return toolkit.Result{}, toolkit.Missing(field, "call agent_list", "no subagent %q", a.AgentKey+a.Label)
	}
	return h.submit(ctx, nil, newTask(call, found[0], a.Message), waitOf(a.Timeout, time.Second), "reply")
}

func (h handlers) invoke(ctx context.Context, call toolkit.Call, a toolspec.InvokeAgent) (toolkit.Result, error) {
	if len(a.Input) > maxInputBytes {
		return toolkit.Result{}, problem.Limit("input", fmt.Sprintf("%d bytes", maxInputBytes), "shorten it")
	}
	var prompt string
	if json.Unmarshal(a.Input, &prompt) != nil {
		prompt = string(a.Input)
	}
	found := h.store.findSessions(func(s *session) bool { return s.Label == a.NodeID && s.Label != "" })
	if found == nil {
		s, err := h.newSession(ctx, call, "nodeId", a.NodeID)
		if err != nil {
			return toolkit.Result{}, err
		}
		found = []session{s}
	}
	return h.submit(ctx, nil, newTask(call, found[0], cmp.Or(prompt, "Follow your instructions.")), untilFinished, "output")
}

func (h handlers) output(ctx context.Context, call toolkit.Call, a toolspec.TaskOutput) (toolkit.Result, error) {
	if a.Block != nil && !*a.Block {
		a.Timeout = new(uint32)
	}
	return h.result(ctx, call, a.TaskID, waitOf(a.Timeout, time.Millisecond))
}

func (h handlers) cancel(ctx context.Context, call toolkit.Call, a toolspec.TaskCancel) (toolkit.Result, error) {
	if t, err := h.store.task(a.TaskID); err == nil && t.Status == running {
		t.cancel(errCancelled)
	}
	return h.result(ctx, call, a.TaskID, remote.Outage)
}

func (h handlers) listTasks(_ context.Context, _ toolkit.Call, a toolspec.TaskList) (toolkit.Result, error) {
	found := h.store.findTasks(func(t *task) bool { return slices.Contains([]string{"", "all", t.Status}, a.StatusFilter) })
	return toolkit.Result{Value: map[string]any{"total": len(found), "tasks": newest(found, func(t task) any {
		return report{ID: t.ID, AgentID: t.AgentID, AgentKey: t.AgentKey, Description: t.Description, Status: t.Status, Created: t.Created}
	})}}, nil
}

func (h handlers) listAgents(ctx context.Context, call toolkit.Call, _ toolspec.AgentList) (toolkit.Result, error) {
	home, available := h.home(call), []string{generalPurpose}
	declared, err := remote.Call(ctx, home.API.Files.GlobFiles, &skerryv1.GlobFilesRequest{Workspace: home.At, Pattern: "subagents/*.md", SkipIgnored: new(false)})
	for _, f := range declared.GetFiles() {
		available = append(available, strings.TrimSuffix(strings.TrimPrefix(f.Path, "subagents/"), ".md"))
	}
	found := h.store.findSessions(func(*session) bool { return true })
	return toolkit.Result{Value: map[string]any{"total": len(found), "agents": newest(found, h.describe), "available": available}}, err
}

func (h handlers) describe(s session) any {
	out := map[string]any{"agent_key": s.Key, "agent_id": s.Def.ID, "label": s.Label, "status": "idle"}
	for _, t := range h.store.findTasks(func(t *task) bool { return isRunning(t) && t.AgentKey == s.Key }) {
		out["status"], out["task_id"] = running, t.ID
	}
	return out
}

func newest[T any](all []T, show func(T) any) []any {
	out := []any{}
	for _, item := range slices.Backward(all[max(0, len(all)-maxListed):]) {
		out = append(out, show(item))
	}
	return out
}
