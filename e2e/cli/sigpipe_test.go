package cli

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The terminal is as before also when the output goes to a program that ends.
func TestConsoleWithBrokenOutput(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := &devtest.Console{D: d}
	c.OpenTerminal()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	c.Cmd = exec.Command(filepath.Join(devtest.BinDir, "skerry"), "sh", "-it")
	c.Cmd.Env = append(d.Env(), "TERM=vt100")
	c.Cmd.Stdin, c.Cmd.Stdout, c.Cmd.Stderr = c.Slave, w, c.Slave
	c.Cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := c.Cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Cmd.Process.Kill(); _ = c.Slave.Close(); _ = c.Master.Close() })
	go c.Read()
	_ = w.Close()
	if _, err := io.ReadFull(r, make([]byte, 5)); err != nil {
		t.Fatal(err)
	}
	_ = r.Close()
	c.Write("echo more\r")
	if code := c.End(); code != 125 {
		t.Errorf("exit code %d, want 125", code)
	}
	res, err := d.Admin().Executions.ListExecutions(t.Context(), connect.NewRequest(&skerryv1.ListExecutionsRequest{}))
	if err != nil || len(res.Msg.Executions) != 1 {
		t.Fatalf("executions: %v, %v", res, err)
	}
	d.Cancel(d.Admin(), res.Msg.Executions[0].Id)
}
