package recovery

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/config"
	"skerry.internal/coordinator"
	"skerry.internal/e2e/internal/devtest"
)

// leadLater replaces the coordinator with one in this process, whose clock is ahead.
func leadLater(t *testing.T, a *devtest.Apart, ahead time.Duration) {
	t.Helper()
	a.Head.Kill()
	cfg := coordinator.DefaultConfig()
	if err := config.Load(&cfg, config.Source{Path: a.Dir + "/coordinator.yaml"}); err != nil {
		t.Fatal(err)
	}
	c, err := coordinator.New(t.Context(), cfg, coordinator.Deps{Logger: slog.New(slog.NewTextHandler(&a.Head.Log, nil)), Clock: func() time.Time { return time.Now().Add(ahead) }})
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", cfg.Listen)
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	go func() { served <- c.Serve(t.Context(), listener) }()
	t.Cleanup(func() {
		<-served
		_ = c.Close(context.Background())
	})
}

//skerry:test exempt=cold,restarted: it replaces the coordinator with one in its own process
func TestForkOfARerunExpires(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	c, ann := a.Agent("ann")
	own := c.Sh(t, held).Workspace
	wantOutput(t, a, ann, "private", "artifact", "declare", "f")
	wantOutput(t, a, ann, "the bytes are the same", "artifact", "rerun", "f", "--keep")
	running, signal := startHeld(t, a, ann)

	leadLater(t, a, 25*time.Hour)
	a.Eventually("the fork that has ended is deleted", func() bool {
		return strings.Count(a.CommandAs(ann, "agent", "list"), "rerun-") == 1 && len(a.Entries("one/workspaces")) == 2
	})
	if !slices.Contains(a.Entries("one/workspaces"), own) {
		t.Error("the original is gone")
	}
	devtest.WriteFile(t, signal, "")
	wantOutput(t, a, ann, "the bytes are the same", "artifact", "rerun", "--id", running)
}
