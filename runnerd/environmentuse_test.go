package runnerd

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/wrapperspb"

	"skerry.internal/envmgr"
	"skerry.internal/internal/testkit/tooltest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
)

// start runs a command of an agent's with a revision of an environment.
func (h *environmentHost) start(agent, revision string, key int64, command string) string {
	h.t.Helper()
	if h.agents[agent] == "" {
		h.agents[agent] = ids.New(ids.Workspace, 7, time.Now()).String()
	}
	w, err := h.files.Workspaces.Get(h.t.Context(), h.agents[agent], agent, 1)
	if err != nil {
		h.t.Fatal(err)
	}
	record := &skerryv1.Execution{Agent: agent, Command: &skerryv1.Command{}, IdempotencyKey: fmt.Sprint("use", key)}
	id, err := h.exec.Engine.Submit(h.t.Context(), w, record, execution.Launch{Argv: []string{"sh", "-c", command}, Timeout: time.Minute, Environment: revision}, wrapperspb.Int64(key))
	if err != nil {
		h.t.Fatal(err)
	}
	return id
}

func (h *environmentHost) ended(agent, id string) *skerryv1.Execution {
	h.t.Helper()
	ctx := waittest.Context(h.t)
	e, err := h.exec.Engine.AwaitEnd(ctx, agent, id)
	if err != nil {
		h.t.Fatal(err)
	}
	return e
}

// F35: what runs keeps the revision that it started with, whatever becomes of the
// environment meanwhile; then its directory goes.
//
//skerry:test slow
func TestF35RunningCommandsKeepTheirRevision(t *testing.T) {
	t.Parallel()
	x := newIndex(t)
	x.add(wheel("alpha", "1.0", "VALUE = 1\n"))
	x.add(wheel("alpha", "2.0", "VALUE = 2\n"))
	h := openEnvironmentHost(t, t.TempDir(), x, nil, nil)
	env := h.create("science")
	first := h.change(env.ID, envmgr.OpInstall, "alpha==1.0")
	show := `python -c 'import alpha; print(alpha.VALUE)'`
	running := h.start("ada", first.ID, 1, show+`; while [ ! -e go ]; do sleep 0.05; done; `+show)
	waittest.Until(t, "the command's first line", func() bool {
		e, err := h.exec.Engine.Get(t.Context(), "ada", running)
		if err != nil || skerryv1.Terminal(e.GetState()) {
			t.Fatalf("%v %v", e, err)
		}
		return e.GetStdout().GetText() == "1\n"
	})
	second := h.change(env.ID, envmgr.OpInstall, "alpha==2.0")
	if second.State != envmgr.Ready {
		t.Fatalf("%+v", second.Failure)
	}
	if err := h.environment.Service.Delete(t.Context(), ada, env.ID); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(h.environment.Prefixes.Path(first.ID)); err != nil {
		t.Errorf("the revision in use was removed: %v", err)
	}
	workspace := h.files.Workspaces.Open(h.find("ada", running).GetWorkspace())
	if err := os.WriteFile(workspace.Tree()+"/go", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if e := h.ended("ada", running); e.GetState() != skerryv1.StateCompleted || e.GetStdout().GetText() != "1\n1\n" {
		t.Errorf("%s: %q %q", e.GetState(), e.GetStdout().GetText(), e.GetStderr().GetText())
	}
	h.noDebris()
	if e := h.ended("ada", h.start("ada", first.ID, 2, show)); e.GetVerdict().GetKind() != skerryv1.VerdictStartFailed || !strings.Contains(e.GetVerdict().GetDetail(), "was removed") {
		t.Errorf("a removed revision: %v", e.GetVerdict())
	}
}

func (h *environmentHost) find(agent, id string) *skerryv1.Execution {
	h.t.Helper()
	e, err := h.exec.Engine.Get(h.t.Context(), agent, id)
	if err != nil {
		h.t.Fatal(err)
	}
	return e
}

// Bases are made by admins, used and started from by all, changed by none else.
//
//skerry:test slow
func TestBases(t *testing.T) {
	t.Parallel()
	x := newIndex(t)
	x.add(wheel("alpha", "1.0", "VALUE = 1\n"))
	x.add(wheel("beta", "1.0", "VALUE = 2\n"))
	h := openEnvironmentHost(t, t.TempDir(), x, nil, nil)
	admin, bea := envmgr.Caller{Agent: "root", Admin: true}, envmgr.Caller{Agent: "bea"}
	ctx := t.Context()
	if _, _, err := h.environment.Service.Create(ctx, ada, envmgr.CreateRequest{Name: "base", Language: envmgr.Python, Shared: true}); reasonOf(err) != envmgr.Protected {
		t.Errorf("an agent made a base: %v", err)
	}
	base, rev, err := h.environment.Service.Create(ctx, admin, envmgr.CreateRequest{Name: "base", Language: envmgr.Python, Shared: true})
	if err != nil {
		t.Fatal(err)
	}
	h.ready(rev)
	_, rev, err = h.environment.Service.Change(ctx, admin, envmgr.ChangeRequest{Environment: base.ID, Operation: envmgr.OpInstall, Packages: []string{"alpha"}, IndexURL: x.url})
	if err != nil {
		t.Fatal(err)
	}
	based := h.ready(rev)
	if names := h.environment.Service.Bases(); len(names) != 1 || names[0] != "base" {
		t.Errorf("bases told: %q", names)
	}
	for _, err := range []error{
		h.environment.Service.Delete(ctx, bea, base.ID), second(h.environment.Service.Rollback(ctx, bea, base.ID, based.ID)),
		third(h.environment.Service.Change(ctx, bea, envmgr.ChangeRequest{Environment: base.ID, Operation: envmgr.OpUninstall, Packages: []string{"alpha"}})),
	} {
		if reasonOf(err) != envmgr.Protected {
			t.Errorf("an agent changed a base: %v", err)
		}
	}
	if e := h.ended("bea", h.start("bea", based.ID, 1, `python -c 'import alpha; print(alpha.VALUE)'`)); e.GetStdout().GetText() != "1\n" {
		t.Errorf("%v: %q %q", e.GetVerdict(), e.GetStdout().GetText(), e.GetStderr().GetText())
	}
	own, rev, err := h.environment.Service.Create(ctx, bea, envmgr.CreateRequest{Name: "mine", Base: base.ID})
	if err != nil {
		t.Fatal(err)
	}
	if r := h.ready(rev); names(r) != "alpha=1.0" || r.Packages[0].URL == "" {
		t.Errorf("from a base: %+v", r.Packages)
	}
	_, rev, err = h.environment.Service.Change(ctx, bea, envmgr.ChangeRequest{Environment: own.ID, Operation: envmgr.OpInstall, Packages: []string{"beta"}, IndexURL: x.url})
	if err != nil {
		t.Fatal(err)
	}
	if r := h.ready(rev); names(r) != "alpha=1.0 beta=1.0" {
		t.Errorf("%s", names(r))
	}
	// Another agent's own is not there.
	if _, err := h.environment.Service.Get(ctx, ada, own.ID); reasonOf(err) != envmgr.NotFound {
		t.Errorf("ada sees what is bea's: %v", err)
	}
	if list, err := h.environment.Service.List(ctx, ada); err != nil || len(list) != 1 || list[0].ID != base.ID {
		t.Errorf("ada's list: %v %v", list, err)
	}
}

func reasonOf(err error) envmgr.Reason {
	var e *envmgr.Error
	if !errors.As(err, &e) {
		return ""
	}
	return e.Reason
}

func second[A any](_ A, err error) error        { return err }
func third[A, B any](_ A, _ B, err error) error { return err }

// A change that is cancelled, in the queue and while it runs, leaves the head.
//
//skerry:test slow
func TestCancelledChanges(t *testing.T) {
	t.Parallel()
	x := newIndex(t)
	x.add(sdist("slow", "1.0", "import time; time.sleep(600)\n"))
	x.add(wheel("beta", "1.0", ""))
	h := openEnvironmentHost(t, t.TempDir(), x, nil, nil)
	env := h.create("science")
	ctx := t.Context()
	begin := func(spec string) envmgr.Revision {
		_, rev, err := h.environment.Service.Change(ctx, ada, envmgr.ChangeRequest{Environment: env.ID, Operation: envmgr.OpInstall, Packages: []string{spec}, IndexURL: x.url})
		if err != nil {
			t.Fatal(err)
		}
		return rev
	}
	slow, waiting, last := begin("slow"), begin("beta"), begin("beta")
	if err := h.environment.Service.Delete(ctx, ada, env.ID); reasonOf(err) != envmgr.NotReady {
		t.Errorf("deleted under a change: %v", err)
	}
	if err := h.environment.Service.Cancel(ctx, ada, waiting.ID); err != nil {
		t.Fatal(err)
	}
	if r := h.await(waiting); r.State != envmgr.Cancelled || len(r.Steps) != 0 {
		t.Errorf("in the queue: %s %+v", r.State, r.Steps)
	}
	waittest.Until(t, "the slow change's step runs", func() bool {
		_, r, err := h.environment.Service.Revision(ctx, ada, slow.ID)
		if err != nil {
			t.Fatalf("%+v %v", r, err)
		}
		return len(r.Steps) == 1 && h.find("ada", r.Steps[0].Execution).GetState() == skerryv1.StateRunning
	})
	if err := h.environment.Service.Cancel(ctx, ada, slow.ID); err != nil {
		t.Fatal(err)
	}
	if r := h.await(slow); r.State != envmgr.Cancelled || r.Failure.Reason != envmgr.WasCancelled {
		t.Errorf("while it ran: %s %+v", r.State, r.Failure)
	}
	done := h.ready(last)
	if err := h.environment.Service.Cancel(ctx, ada, done.ID); err != nil {
		t.Errorf("cancel of what has ended: %v", err)
	}
	h.noDebris(done.ID)
}

// A wheel that the agent gives is installed by its digest and recorded so.
//
//skerry:test slow
func TestWheelOfTheWorkspace(t *testing.T) {
	t.Parallel()
	x := newIndex(t)
	h := openEnvironmentHost(t, t.TempDir(), x, nil, nil)
	env := h.create("science")
	name, content := wheel("mine", "3.1", "VALUE = 3\n")
	sum, size, err := h.environment.Wheels.Put(bytes.NewReader(content), 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	_, rev, err := h.environment.Service.Change(t.Context(), ada, envmgr.ChangeRequest{Environment: env.ID, Operation: envmgr.OpInstall,
		Wheels: []envmgr.Wheel{{Name: name, SHA256: sum, Bytes: size}}, IndexURL: x.url})
	if err != nil {
		t.Fatal(err)
	}
	r := h.ready(rev)
	if names(r) != "mine=3.1" || r.Packages[0].Source != "workspace" || r.Packages[0].SHA256 != sum {
		t.Errorf("%+v", r.Packages)
	}
	if _, _, err := h.environment.Wheels.Put(bytes.NewReader(content), 10); reasonOf(err) != envmgr.OverLimit {
		t.Errorf("a wheel over the limit: %v", err)
	}
}

// uvProgram is the real uv where deploy/scripts/setup.sh puts it.
const uvProgram = "/opt/skerry-tools/uv/bin/uv"

// The same index, packages and checks with uv.
//
//skerry:test needs=uv
func TestUVEnvironment(t *testing.T) {
	t.Parallel()
	tooltest.Require(t, "uv")
	x := newIndex(t)
	x.add(wheel("alpha", "1.0", "VALUE = 1\n", "beta>=1"))
	x.add(wheel("alpha", "2.0", "VALUE = 2\n", "beta>=1"))
	x.add(wheel("beta", "1.5", "NAME = 'beta'\n"))
	h := openEnvironmentHost(t, t.TempDir(), x, func(c *Config) {
		c.Environments.UV, c.Sandbox.ReadOnly = uvProgram, []string{"/opt/skerry-tools"}
	}, nil)
	env, rev, err := h.environment.Service.Create(t.Context(), ada, envmgr.CreateRequest{Name: "fast", Language: envmgr.Python, Manager: "uv"})
	if err != nil {
		t.Fatal(err)
	}
	h.ready(rev)
	first := h.change(env.ID, envmgr.OpInstall, "alpha<2")
	if names(first) != "alpha=1.0 beta=1.5" || first.Tools["uv"] == "" || first.Manager != "uv" {
		t.Fatalf("%s by %s %v: %+v", names(first), first.Manager, first.Tools, first.Failure)
	}
	for i, file := range []string{"alpha-1.0-py3-none-any.whl", "beta-1.5-py3-none-any.whl"} {
		if p := first.Packages[i]; p.SHA256 != x.digest(file) || p.Source == "" {
			t.Errorf("a rebuild could not check %+v", p)
		}
	}
	failed := h.change(env.ID, envmgr.OpInstall, "nothere")
	if failed.State != envmgr.Failed || !strings.Contains(failed.Failure.Detail, "nothere") {
		t.Errorf("%s %+v", failed.State, failed.Failure)
	}
	second := h.change(env.ID, envmgr.OpInstall, "alpha>=2")
	if names(second) != "alpha=2.0 beta=1.5" {
		t.Errorf("%s %+v", names(second), second.Failure)
	}
	third := h.change(env.ID, envmgr.OpUninstall, "alpha")
	if names(third) != "beta=1.5" {
		t.Errorf("%s %+v", names(third), third.Failure)
	}
	h.noDebris(third.ID)
}
