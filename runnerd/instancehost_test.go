package runnerd

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/sandbox/sandboxtest"
	"skerry.internal/sandbox/supervisor"
)

// instanceHost is a daemon in the test's process, with one instance.
type instanceHost struct {
	*Daemon
	t       *testing.T
	dir, id string
}

func newInstanceHost(t *testing.T) *instanceHost {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	h := &instanceHost{t: t, dir: filepath.Join(t.TempDir(), "data")}
	h.reopen()
	t.Cleanup(func() {
		defer h.Close()
		h.must(h.Daemon.instance.Manager.Erase(context.Background(), "ada"))
	})
	_, err := h.image.Store.Upload(t.Context(), "ada", "box", bytes.NewReader(imagetest.Busybox(t).Archive(t, "box")))
	h.must(err)
	x, err := h.Daemon.instance.Manager.Start(t.Context(), instances.Request{Status: &skerryv1.Instance{Agent: "ada", Spec: &skerryv1.InstanceSpec{Image: "box", TimeoutS: 3600}},
		Launch: execution.Launch{Timeout: time.Hour}})
	h.must(err)
	h.id = x.ID()
	h.awaitState(skerryv1.InstanceRunning)
	return h
}

func (h *instanceHost) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *instanceHost) reopen() {
	h.t.Helper()
	cfg := DefaultConfig()
	cfg.DataDir, cfg.Name, cfg.Sandbox.Shim = h.dir, "node1", shimBinary
	d, err := New(context.Background(), cfg, Deps{Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})), Metrics: prometheus.NewRegistry()})
	h.must(err)
	d.exec.ReleaseQueue()
	h.Daemon = d
}

func (h *instanceHost) instance() *instances.Instance {
	h.t.Helper()
	x, err := h.Daemon.instance.Manager.Find("ada", h.id)
	h.must(err)
	return x
}

func (h *instanceHost) supervisor() supervisor.Instance {
	return supervisor.OpenInstance(filepath.Join(h.dir, "instances", h.id, "run"))
}

func (h *instanceHost) await(what string, done func() bool) {
	h.t.Helper()
	waittest.For(h.t, what, func() error {
		if !done() {
			return fmt.Errorf("the instance is %v", h.instance().Status())
		}
		return nil
	})
}

// awaitState returns the instance's detail.
func (h *instanceHost) awaitState(state string) string {
	h.t.Helper()
	_, err := h.instance().Await(h.t.Context(), 2*time.Minute)
	h.must(err)
	h.await(state, func() bool { return h.instance().Status().State == state })
	return h.instance().Status().Detail
}

func (h *instanceHost) submit(user, cwd, script string) (id string, err error) {
	l := execution.Launch{Argv: []string{"sh", "-c", script}, Cwd: cwd, Timeout: time.Hour}
	w, err := h.instance().Command(h.t.Context(), &l, user, false)
	if err != nil {
		return "", err
	}
	record := &skerryv1.Execution{Agent: "ada", Command: &skerryv1.Command{Instance: h.id}}
	return h.exec.Engine.Submit(h.t.Context(), w, record, l, record)
}

func (h *instanceHost) ended(id string, err error) *skerryv1.Execution {
	h.t.Helper()
	h.must(err)
	e, err := h.exec.Engine.AwaitEnd(h.t.Context(), "ada", id)
	h.must(err)
	return e
}

// serve starts a command that runs until it is stopped.
func (h *instanceHost) serve() (id string) {
	h.t.Helper()
	id, err := h.submit("", "", "echo up; exec sleep 1000")
	h.must(err)
	h.await("the server", func() bool {
		e, _ := h.exec.Engine.Get(h.t.Context(), "ada", id)
		return e.GetStdout().GetText() == "up\n"
	})
	return id
}
