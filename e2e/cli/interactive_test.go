package cli

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var idOnTerminal = regexp.MustCompile(`ex_[0-9a-z]+`)

// A person at a terminal: a shell with job control, interrupts, a new size, and
// both daemons killed in the middle; each key arrives once.
func TestI2TerminalSurvivesKill9(t *testing.T) {
	t.Parallel()
	d := devtest.NewWith(t, []string{"--listen", devtest.FreePort(t)})
	c := d.NewConsole("sh", "-it")
	c.Await("skerry:/workspace$ ")
	c.Write("tty; stty size; echo $TERM\r")
	c.Await("/dev/pts/0\r\n30 100\r\nvt100\r\n")
	c.Write("n=0; echo be''gun\r")
	c.Await("begun")
	d.Kill()
	// Typed while nobody is there to take it.
	c.Write("n=$((n+1)); echo n=''$n\r")
	d.Start()
	c.Await("n=1\r\n")
	c.Write("for i in $(seq 3); do echo line''$i; done\r")
	c.Await("line1\r\nline2\r\nline3\r\n")
	c.Resize(41, 97)
	c.D.Eventually("the new size", func() bool {
		c.Write("stty size\r")
		return strings.Contains(c.Text(), "41 97\r\n")
	})
	// The child says it itself: an interrupt before it has the terminal would be bash's.
	c.Write("sh -c 'echo sle\"\"eping; exec sleep 100'\r")
	c.Await("sleeping\r\n")
	c.Write("\x03")
	c.Await("^C")
	c.Write("exit 7\r")
	if code := c.End(); code != 7 {
		t.Errorf("exit code %d, want the shell's 7", code)
	}
	for _, once := range []string{"begun\r\n", "n=1\r\n", "line1\r\nline2\r\nline3\r\n"} {
		if n := strings.Count(c.Text(), once); n != 1 {
			t.Errorf("%q is on the terminal %d times", once, n)
		}
	}
}

// Leaving and coming back, and two at once.
//
//skerry:test quick
func TestDetachAndAttach(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	first := d.NewConsole("sh", "-it", "--detach-keys", "ctrl-p,ctrl-q")
	first.Await("skerry:/workspace$ ")
	first.Write("PS1='> '; echo re''ady\r")
	first.Await("ready\r\n")
	first.Write("\x10\x11")
	if code := first.End(); code != 0 {
		t.Errorf("detaching exits with %d", code)
	}
	first.Await("attach again with: skerry exec attach ex_")
	id := idOnTerminal.FindString(first.Text())
	if e := d.Admin().Get(t, id); e.State != "running" || !e.Terminal || !e.Interactive || e.InputAccepted == 0 {
		t.Errorf("record %v", e)
	}
	one, two := d.NewConsole("exec", "attach", "--from-start", id), d.NewConsole("exec", "attach", id)
	one.Await("ready\r\n")
	one.Write("echo from''one\r")
	one.Await("fromone\r\n")
	two.Write("echo from''two\r")
	one.Await("fromtwo\r\n")
	two.Await("fromtwo\r\n")
	one.Write("echo again''one\r")
	two.Await("againone\r\n")
	looker := d.NewConsole("exec", "attach", "--no-stdin", "--from-start", id)
	looker.Await("againone\r\n")
	looker.Write("echo not''this\r\x03")
	if code := looker.End(); code != 0 {
		t.Errorf("looking ends with %d", code)
	}
	two.Write("exit 5\r")
	for _, c := range []*devtest.Console{one, two} {
		if code := c.End(); code != 5 {
			t.Errorf("exit code %d, want 5", code)
		}
	}
	if strings.Contains(one.Text(), "notthis") {
		t.Error("a client without input has typed")
	}
	if strings.Contains(two.Text(), "ready") {
		t.Error("what came before is shown without being asked for")
	}
}

func TestConsoleEndsBySignal(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGHUP} {
		c := d.NewConsole("sh", "-it")
		c.Await("skerry:/workspace$ ")
		_ = c.Cmd.Process.Signal(sig)
		if code := c.End(); code != 125 {
			t.Errorf("%s: exit code %d: %q", sig, code, c.Text())
		}
		c.Await("attach again with: skerry exec attach ex_")
		id := idOnTerminal.FindString(c.Text()[strings.Index(c.Text(), "attach"):])
		d.Cancel(d.Admin(), id)
	}
}

// Input of any length goes through a pipe, over a crash of the daemons.
func TestI2StreamedInputSurvivesKill9(t *testing.T) {
	t.Parallel()
	d := devtest.NewWith(t, []string{"--listen", devtest.FreePort(t)})
	cmd := exec.Command(filepath.Join(devtest.BinDir, "skerry"), "sh", "-i", "sha256sum")
	cmd.Env = d.Env()
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	hash := sha256.New()
	data := bytes.Repeat([]byte("0123456789abcdef"), 4096)
	for i := range 160 {
		data[i] = byte(i)
		hash.Write(data)
		if _, err := stdin.Write(data); err != nil {
			t.Fatal(err)
		}
		if i == 40 || i == 90 {
			d.Kill()
			d.Start()
		}
	}
	_ = stdin.Close()
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	if want := fmt.Sprintf("%x  -\n", hash.Sum(nil)); out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}

// The rules of the calls, over plain JSON.
func TestInteractiveCalls(t *testing.T) {
	t.Parallel()
	d := devtest.Shared(t)
	const service = "/skerry.v1.ExecutionService/"
	c, token := d.Agent("typist")
	_, other := d.Agent("other")
	plain := c.Start(t, "sleep 300", nil)
	for _, tc := range []struct {
		name, call, body string
		status           int
		contains         string
	}{
		{"not interactive", "WriteInput", fmt.Sprintf(`{"executionId":%q,"data":"eA=="}`, plain.Id), 400, "NOT_INTERACTIVE"},
		{"no terminal", "ResizeTerminal", fmt.Sprintf(`{"executionId":%q,"rows":1,"cols":1}`, plain.Id), 400, "NOT_INTERACTIVE"},
		{"no rows", "ResizeTerminal", fmt.Sprintf(`{"executionId":%q,"cols":1}`, plain.Id), 400, `"rows"`},
		{"many columns", "ResizeTerminal", fmt.Sprintf(`{"executionId":%q,"rows":1,"cols":1001}`, plain.Id), 429, `"cols"`},
		{"much data", "WriteInput", fmt.Sprintf(`{"executionId":%q,"data":%q}`, plain.Id, strings.Repeat("AAAA", 100000)), 429, "262144 bytes"},
		{"bad writer", "WriteInput", fmt.Sprintf(`{"executionId":%q,"writer":"a b"}`, plain.Id), 400, `"writer"`},
		{"stdin twice", "RunShell", `{"command":"cat","options":{"stdin":"eA==","interactive":{"stdin":true}}}`, 400, "options.stdin"},
		{"neither", "RunShell", `{"command":"cat","options":{"interactive":{}}}`, 400, "options.interactive"},
		{"wide", "RunShell", `{"command":"cat","options":{"interactive":{"terminal":{"cols":1001}}}}`, 429, "options.interactive.terminal.cols"},
		{"bad TERM", "RunShell", `{"command":"cat","options":{"interactive":{"terminal":{"term":"a/b"}}}}`, 400, "options.interactive.terminal.term"},
		{"forward as JSON", "PortForward", fmt.Sprintf(`{"executionId":%q,"port":80}`, plain.Id), 501, "UNSUPPORTED"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			status, body := d.Post(service+tc.call, token, tc.body)
			if status != tc.status || !strings.Contains(body, tc.contains) {
				t.Errorf("%d %.600s; want %d with %s", status, body, tc.status, tc.contains)
			}
		})
	}
	d.Cancel(c, plain.Id)
	e := c.StartInteractive(t, "cat", &skerryv1.Interactive{Stdin: true})
	if status, body := d.Post(service+"WriteInput", other, fmt.Sprintf(`{"executionId":%q,"data":"eA=="}`, e.Id)); status != 404 {
		t.Errorf("another agent's: %d %s", status, body)
	}
	write := func(writer string, offset uint64, data string, end bool) (*skerryv1.WriteInputResponse, error) {
		res, err := c.Executions.WriteInput(t.Context(), connect.NewRequest(&skerryv1.WriteInputRequest{ExecutionId: e.Id, Offset: offset, Data: []byte(data), Close: end, Writer: writer}))
		if err != nil {
			return nil, err
		}
		return res.Msg, nil
	}
	for range 2 {
		if r, err := write("a", 0, "hello ", false); err != nil || r.Accepted != 6 || r.Written != 6 || r.Closed {
			t.Fatalf("%v, %v", r, err)
		}
	}
	if _, err := write("b", 0, "HELLO ", false); problem.Of(err).GetReason() != problem.InputConflict || problem.Of(err).GetExpected() != "6" {
		t.Errorf("another writer: %v", err)
	}
	if _, err := write("a", 9, "x", false); problem.Of(err).GetReason() != problem.InvalidArgument || problem.Of(err).GetExpected() != "6" {
		t.Errorf("a gap: %v", err)
	}
	large := strings.Repeat("0123456789abcdef", 256<<10/16)
	if r, err := write("a", 6, large, true); err != nil || int(r.Written) != len(large) || !r.Closed {
		t.Fatalf("%v, %v", r, err)
	}
	end := c.Wait(t, e.Id)
	devtest.WantState(t, end, "completed", "exited")
	if got := c.Log(t, e.Id, ""); got != "hello "+large || end.InputAccepted != uint64(len(got)) {
		t.Errorf("%d bytes came back; the record says %d", len(got), end.InputAccepted)
	}
	if r, err := write("a", end.InputAccepted, "late", false); err != nil || !r.Closed || r.Written != 0 {
		t.Errorf("after the end: %v, %v", r, err)
	}
}

// A command that waits for another one says so to who sits there.
func TestTerminalTellsWhatIsWaitedFor(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	admin := d.Admin()
	first := admin.Start(t, "sleep 1000", nil)
	c := d.NewConsole("sh", "echo do''ne")
	c.Await("waits for execution " + first.Id)
	d.Cancel(admin, first.Id)
	c.Await("done")
	if code := c.End(); code != 0 {
		t.Errorf("exit code %d", code)
	}
}
