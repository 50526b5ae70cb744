package supervisor

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// The shim of an older release reads nothing after AskRun, and sends no result.
func TestI2ACommandOfAnOlderShimIsNotRelayed(t *testing.T) {
	instance, dir, ctx := t.TempDir(), t.TempDir(), waittest.Context(t)
	t.Chdir(instance)
	listener, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(listener)
	if unix.Bind(listener, &unix.SockaddrUnix{Name: execdir.SockFile}) != nil || unix.Listen(listener, 1) != nil ||
		os.WriteFile(filepath.Join(instance, execdir.ShimFile), []byte(`{"bootId":"b"}`), 0o600) != nil {
		t.Fatal("cannot stand in for the shim")
	}
	h, err := OpenInstance(instance).Start(ctx, dir, Spec{Command: &Command{Args: []string{"true"}}})
	if err != nil {
		t.Fatal(err)
	}
	conn, _, err := unix.Accept4(listener, unix.SOCK_CLOEXEC)
	if err != nil {
		t.Fatal(err)
	}
	if status, err := h.Status(ctx); err != nil || status.State != StateRunning {
		t.Errorf("%+v, %v", status, err)
	}
	if err := execdir.WriteExit(dir, wire.Exit{Kind: KindExited, Code: new(3)}, nil); err != nil {
		t.Fatal(err)
	}
	unix.Close(conn)
	if exit, err := h.Wait(ctx); err != nil || exit.Code == nil || *exit.Code != 3 {
		t.Errorf("%+v, %v", exit, err)
	}
	if _, _, ok := h.ShortSummary(100, nil, nil); ok {
		t.Error("it has a summary without a result")
	}
}
