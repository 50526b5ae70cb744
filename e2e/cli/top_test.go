package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// What people see at a terminal, beside a real runner.
func TestPeopleAtATerminal(t *testing.T) {
	t.Parallel()
	d := devtest.NewWith(t, []string{"--listen", devtest.FreePort(t), "--fake-npus", "2"})
	watchProgress(d)
	watchTop(t, d)
}

// An upload that takes its time has a line of progress, which is gone at its end.
func watchProgress(d *devtest.Dev) {
	t := d.T
	c := d.NewConsole("file", "put", "-", "typed.txt")
	d.Eventually("a line of progress", func() bool {
		c.Write("some text\r")
		return strings.Contains(c.Text(), "B/s")
	})
	c.Write("\x04")
	if code := c.End(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	c.Await("typed.txt  ")
	big := filepath.Join(t.TempDir(), "quick")
	if err := os.WriteFile(big, make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	c = d.NewConsole("--json", "file", "put", big)
	if code := c.End(); code != 0 || strings.Contains(c.Text(), "B/s") {
		t.Errorf("exit code %d: %q", code, c.Text())
	}
}

// The overview, the output of an execution whose escape sequences go nowhere, a
// daemon that goes away and comes back, and cancelling after a question.
func watchTop(t *testing.T, d *devtest.Dev) {
	e := d.Admin().Start(t, `printf 'begin \033]0;owned\007\033[31mof it\n'; sleep 600`, nil)
	runners := len(devtest.Succeed(t, d.Admin().Runners.ListRunners, &skerryv1.ListRunnersRequest{}).Runners)
	c := d.NewConsole("top")
	c.Resize(40, 120)
	for _, text := range []string{fmt.Sprintf("%[1]d of %[1]d runners up", runners), e.Id, "fake1", "transfers (0)"} {
		c.Await(text)
	}
	c.Write("2\r")
	c.Await("begin of it")
	d.Stop()
	c.Await("cannot be reached")
	d.Start()
	c.Write("x")
	c.Await("cancel " + e.Id + "?")
	if state := d.Admin().Get(t, e.Id).State; state != "running" {
		t.Errorf("%s before the answer", state)
	}
	c.Write("y")
	c.Await("is being cancelled")
	devtest.WantState(t, d.Admin().Wait(t, e.Id), "cancelled", "cancelled")
	c.Write("q")
	if code := c.End(); code != 0 || strings.Contains(c.Text(), "\x1b]0;") {
		t.Errorf("exit code %d; the terminal got %q", code, c.Text())
	}
}
