package agents

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync/atomic"
	"time"

	"skerry.internal/cmd/runnerd-tools/internal/model"
	"skerry.internal/cmd/runnerd-tools/internal/remote"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const publishInterval = 15 * time.Second

var (
	errCancelled = errors.New("the task was cancelled")
	errTimedOut  = errors.New("the time budget is used up")
)

// scheduler runs tasks in the background.
type scheduler struct {
	worker    *toolkit.Worker
	settings  toolspec.ModelSettings
	model     *model.Client
	store     *registry
	log       *slog.Logger
	active    chan struct{} // semaphore
	publisher publisher
}

func (s *scheduler) home(call toolkit.Call) remote.Workspace {
	return remote.ByID(s.worker.API(call.Credential), call.Workspace)
}

// start runs a task if register accepts it.
func (s *scheduler) start(t task, register func(*task) error) error {
	ctx, cancel := context.WithCancelCause(context.Background())
	t.cancel, t.done, t.activity = cancel, make(chan struct{}), new(atomic.Pointer[string])
	t.activity.Store(new("waiting to start"))
	if err := register(&t); err != nil {
		return err
	}
	s.worker.Go(func(background context.Context) {
		ctx, stop := context.WithDeadlineCause(ctx, t.Deadline, errTimedOut)
		defer stop()
		select {
		case s.active <- struct{}{}:
			s.finish(background, &t, s.run(ctx, &t))
			<-s.active
		case <-ctx.Done():
			s.finish(background, &t, context.Cause(ctx))
		}
	})
	return nil
}

// await waits for a task whose waiters the call has joined, and leaves them. A task's
// own call claims it in any state, and other calls once it has ended.
func (s *scheduler) await(ctx context.Context, call toolkit.Call, t task, wait time.Duration) (task, error) {
	if t.Status == running && wait > 0 {
		defer s.worker.Report(call, func() string { return t.ID + ": " + *t.activity.Load() })()
		select {
		case <-t.done:
		case <-ctx.Done():
		case <-time.After(wait):
		}
	}
	if now, _ := s.store.task(t.ID); ctx.Err() == nil && (now.Status != running || now.Unclaimed == call.Fingerprint()) {
		s.store.claim(t.ID)
	}
	t.waiters.Leave()
	return s.store.task(t.ID)
}

func (s *scheduler) run(ctx context.Context, t *task) error {
	if t.Session.Def.Mode == scratch {
		if err := s.store.claimSlot(t); err != nil {
			return err
		}
	}
	c, err := newChild(ctx, s.worker, s.home(t.Call), t)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	defer c.token.Revoke(ctx)
	if err = cmp.Or(c.prepare(ctx), s.store.update(t)); err == nil {
		err = s.converse(ctx, t, c.token.Secret)
	}
	if err != nil {
		err = cmp.Or(context.Cause(ctx), err)
	} else if len(t.Schema) > 0 {
		t.Structured, err = checkAnswer(t.Schema, t.Answer)
	}
	return errors.Join(err, c.collect(context.WithoutCancel(ctx), err != nil))
}

func (s *scheduler) converse(ctx context.Context, t *task, secret string) error {
	tools, err := openTools(ctx, s.worker.API(secret), t.ID, len(t.Session.Def.Tools) > 0)
	if err != nil {
		return err
	}
	history, err := s.store.transcripts.Get(t.AgentKey)
	if errors.Is(err, fs.ErrNotExist) {
		history = &transcript{}
	} else if err != nil {
		return err
	}
	history.begin(t.ID, t.Prompt)
	published := time.Now()
	t.activity.Store(new(history.activity()))
	save := func() error {
		t.activity.Store(new(history.activity()))
		if time.Since(published) > publishInterval {
			s.publish(ctx, t, history)
			published = time.Now()
			if err := s.store.update(t); err != nil {
				return err
			}
		}
		return s.store.transcripts.Put(t.AgentKey, history)
	}
	t.Answer, err = loop{s.model, tools, t.Session.Def, s.settings.TaskTokens, s.settings.ContextBytes, save}.run(ctx, history)
	s.publish(context.WithoutCancel(ctx), t, history)
	return cmp.Or(err, s.store.transcripts.Put(t.AgentKey, history))
}

// publish shows progress to the parent. A full workspace does not fail the task.
func (s *scheduler) publish(ctx context.Context, t *task, history *transcript) {
	path, err := s.publisher.write(ctx, s.home(t.Call), t, history)
	t.Turns, t.Usage, t.Transcript, t.Warning = history.Turns, history.Usage, path, ""
	if err != nil {
		t.Warning = "the transcript was not fully saved: " + err.Error()
	}
}

// finish records the outcome. If no call is waiting for it, it also goes to the inbox.
func (s *scheduler) finish(ctx context.Context, t *task, err error) {
	api := s.worker.API(t.Call.Credential)
	t.Status, t.Call, t.Prompt, t.Session = completed, toolkit.Call{}, "", session{}
	if err != nil {
		t.Status, t.Error = failed, fmt.Sprintf("%.2000s", err.Error())
	}
	if errors.Is(err, errCancelled) {
		t.Status = cancelled
	}
	err = s.store.update(t)
	unseen := !t.waiters.Any() && t.Status != cancelled
	close(t.done)
	if s.store.findSessions(func(kept *session) bool { return kept.Key == t.AgentKey }) == nil {
		s.store.transcripts.Delete(t.AgentKey)
	}
	if unseen {
		how := "read it with task_output"
		if t.Blocking {
			how = "if you lack its result, repeat the call that started it"
		}
		_, posted := remote.Call(ctx, remote.Tools(api).PostNotice, &skerryv1.PostNoticeRequest{Kind: "task_end", Id: t.ID,
			Text: fmt.Sprintf("%s (%s) %s; %s", t.ID, t.Description, t.Status, how)})
		err = errors.Join(err, posted)
	}
	if err != nil {
		s.log.WarnContext(ctx, "task completion not recorded", "task", t.ID, "error", err)
	}
}
