package executions

import (
	"fmt"
	"strings"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Input, terminals and forwarded ports work alike in a container, also when the
// daemon is killed in between.
func TestContainerdInteractive(t *testing.T) {
	t.Parallel()
	d, ctrd := devtest.NewContainerdDev(t, "")
	c := d.Admin()
	write := func(id string, offset uint64, data string, end bool) uint64 {
		t.Helper()
		res, err := c.Executions.WriteInput(t.Context(), connect.NewRequest(&skerryv1.WriteInputRequest{ExecutionId: id, Offset: offset, Data: []byte(data), Close: end, Writer: "w"}))
		if err != nil {
			t.Fatal(err)
		}
		return res.Msg.Accepted
	}
	said := func(id, text string) {
		t.Helper()
		d.Eventually(fmt.Sprintf("output %q", text), func() bool { return strings.Contains(c.Log(t, id, ""), text) })
	}
	e := c.StartInteractive(t, "echo up; cat", &skerryv1.Interactive{Stdin: true})
	said(e.Id, "up\n")
	at := write(e.Id, 0, "before\n", false)
	said(e.Id, "before\n")
	d.Kill()
	d.Start()
	c = d.Admin()
	write(e.Id, at, "after\n", true)
	end := c.Wait(t, e.Id)
	if devtest.WantState(t, end, "completed", "exited"); c.Log(t, e.Id, "") != "up\nbefore\nafter\n" {
		t.Errorf("output %q", c.Log(t, e.Id, ""))
	}
	term := c.StartInteractive(t, "tty; stty size; echo ready; trap 'stty size; exit 6' WINCH; while :; do sleep 0.05; done",
		&skerryv1.Interactive{Terminal: &skerryv1.TerminalOptions{Rows: 30, Cols: 90, Term: "vt100"}})
	said(term.Id, "/dev/pts/0\r\n30 90\r\nready\r\n")
	d.Eventually("the command takes the new size", func() bool {
		_, err := c.Executions.ResizeTerminal(t.Context(), connect.NewRequest(&skerryv1.ResizeTerminalRequest{ExecutionId: term.Id, Rows: 41, Cols: 97}))
		if err == nil {
			_, err = c.Executions.ResizeTerminal(t.Context(), connect.NewRequest(&skerryv1.ResizeTerminalRequest{ExecutionId: term.Id, Rows: 40, Cols: 97}))
		}
		return err != nil || strings.Contains(c.Log(t, term.Id, ""), "40 97")
	})
	if end := c.Wait(t, term.Id); end.Verdict.GetExitCode() != 6 {
		t.Errorf("record %v", end.Verdict)
	}
	served := d.Judge(c)
	s, err := d.OpenPort(t.Context(), d.Ready.Token, served.Id, 9000)
	if err == nil {
		err = s.Send(&skerryv1.PortForwardRequest{Data: []byte("x"), End: true})
	}
	if err != nil {
		t.Fatal(err)
	}
	said(served.Id, "clean\n")
	d.Cancel(c, served.Id)
	devtest.NoContainers(d, ctrd)
}
