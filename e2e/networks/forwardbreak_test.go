package networks

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Whatever breaks a connection before its end, neither side takes the part for
// the whole.
func TestBrokenForwardsLookBroken(t *testing.T) {
	t.Parallel()
	d := devtest.NewWith(t, []string{"--listen", devtest.FreePort(t)})
	c, token := d.Admin(), d.Ready.Token // as the command calls
	e := d.Judge(c)
	said := "up\n"
	verdict := func(what, want string) {
		t.Helper()
		said += want + "\n"
		d.Eventually("the server's verdict: "+what, func() bool { return strings.Count(c.Log(t, e.Id, ""), "\n") >= strings.Count(said, "\n") })
		if got := c.Log(t, e.Id, ""); got != said {
			t.Fatalf("%s: the server said %q, want %q", what, got, said)
		}
	}
	open := func(ctx context.Context) *devtest.PortStream {
		t.Helper()
		s, err := d.OpenPort(ctx, token, e.Id, 9000)
		if err == nil {
			err = s.Send(&skerryv1.PortForwardRequest{Data: []byte("part")})
		}
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := open(t.Context())
	_ = s.Send(&skerryv1.PortForwardRequest{End: true})
	verdict("an end in order", "clean")
	for range 5 {
		ctx, cancel := context.WithCancel(t.Context())
		s = open(ctx)
		cancel()
		_ = s.CloseRequest()
		verdict("a client that went away", "broken")
	}
	// By way of the command: a local client, which ends one way or the other.
	address, cmd, _ := d.ForwardTo(e.Id, "0:9000")
	local := func() *net.TCPConn {
		t.Helper()
		conn, err := net.Dial("tcp", address)
		if err == nil {
			_, err = conn.Write([]byte("part"))
		}
		if err != nil {
			t.Fatal(err)
		}
		return conn.(*net.TCPConn)
	}
	_ = local().Close()
	verdict("a local client's end", "clean")
	conn := local()
	_ = conn.SetLinger(0)
	_ = conn.Close()
	verdict("a local client's reset", "broken")
	conn = local()
	_, _ = conn.Write([]byte("?"))
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
		t.Fatalf("the server did not acknowledge: %v", err)
	}
	_ = cmd.Process.Kill()
	verdict("the command was killed", "broken")
	if _, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the local side of a killed command: %v", err)
	}
	open(t.Context())
	d.Kill()
	d.Start()
	verdict("the daemon was killed", "broken")
	d.Cancel(c, e.Id)
}

// The local client of a port-forward sees the sandbox's end and a server's reset
// as what they are.
func TestBrokenForwardsLookBrokenHere(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	e := d.Judge(c)
	address, _, _ := d.ForwardTo(e.Id, "0:9002")
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = conn.Write([]byte("x"))
	if b, err := io.ReadAll(conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("a server's reset: %q, %v", b, err)
	}
	address, cmd, _ := d.ForwardTo(e.Id, "0:9001")
	if conn, err = net.Dial("tcp", address); err != nil {
		t.Fatal(err)
	}
	if _, err := io.CopyN(io.Discard, conn, 1<<20); err != nil {
		t.Fatal(err)
	}
	// A client that keeps reading reaches the killed server's EOF before the execution ends.
	read := make(chan error, 1)
	go func() {
		_, err := io.Copy(io.Discard, conn)
		read <- err
	}()
	d.Cancel(c, e.Id)
	if err := <-read; !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the execution's end in the middle of an answer: %v", err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("port-forward: %v", err)
	}
}

func TestAServersResetIsNoEndWhileItsClientSends(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	e := d.Judge(c)
	for i := range 100 {
		s, err := d.OpenPort(t.Context(), d.Ready.Token, e.Id, 9002)
		if err != nil {
			t.Fatal(err)
		}
		var sending sync.WaitGroup
		sending.Go(func() {
			for data := make([]byte, 64<<10); s.Send(&skerryv1.PortForwardRequest{Data: data}) == nil; {
			}
		})
		msg, err := s.Receive()
		for err == nil && !msg.End {
			msg, err = s.Receive()
		}
		if problem.Of(err).GetReason() != problem.PortClosed {
			t.Errorf("connection %d: got %v, %v", i, msg, err)
		}
		s.CloseResponse()
		sending.Wait()
	}
	d.Cancel(c, e.Id)
}

// A connection that carries nothing is closed after a time.
func TestIdleForwardIsClosed(t *testing.T) {
	t.Parallel()
	file := devtest.WriteFile(t, filepath.Join(t.TempDir(), "runnerd.yaml"), "forward_idle: 4s\n")
	d := devtest.NewWith(t, []string{"--runner-config", file})
	c, token := d.Agent("forwarder")
	e := d.Judge(c)
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Limit(t))
	defer cancel()
	s, err := d.OpenPort(ctx, token, e.Id, 9000)
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	for range 6 { // not idle
		if err := s.Send(&skerryv1.PortForwardRequest{Data: []byte("x")}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(300 * time.Millisecond)
	}
	_, err = s.Receive()
	if p := problem.Of(err); p.GetReason() != problem.LimitExceeded || p.GetLimit() == "" || time.Since(began) < 5500*time.Millisecond {
		t.Errorf("after %s: %v", time.Since(began), err)
	}
	d.Eventually("the server sees a break", func() bool { return c.Log(t, e.Id, "") == "up\nbroken\n" })
	d.Cancel(c, e.Id)
}

// Calls for another agent's execution are answered as for one that is not there,
// over JSON and over gRPC.
func TestInteractiveCallsLeakNoExistence(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c := d.Admin()
	ended := c.Sh(t, "true") // the two share a workspace
	term := c.StartInteractive(t, "cat", &skerryv1.Interactive{Terminal: &skerryv1.TerminalOptions{}})
	_, token := d.Agent("stranger")
	fake := term.Id[:len(term.Id)-6] + "000000"
	for name, body := range map[string]string{"WriteInput": `"data":"eA=="`, "ResizeTerminal": `"rows":10,"cols":10`} {
		_, made := d.Post("/skerry.v1.ExecutionService/"+name, token, fmt.Sprintf(`{"executionId":%q,%s}`, fake, body))
		for _, id := range []string{term.Id, ended.Id} {
			status, real := d.Post("/skerry.v1.ExecutionService/"+name, token, fmt.Sprintf(`{"executionId":%q,%s}`, id, body))
			if status != 404 || strings.ReplaceAll(real, id, "ID") != strings.ReplaceAll(made, fake, "ID") {
				t.Errorf("%s tells the two apart, or answers: %d\n%s\n%s", name, status, real, made)
			}
		}
	}
	for protocol, client := range map[string]grpcOrConnect{"connect": d.Streams(token), "grpc": grpcStreams(d, token)} {
		errs := map[string]func(id string) error{
			"WriteInput": func(id string) error {
				_, err := client.WriteInput(t.Context(), connect.NewRequest(&skerryv1.WriteInputRequest{ExecutionId: id, Data: []byte("x")}))
				return err
			},
			"ResizeTerminal": func(id string) error {
				_, err := client.ResizeTerminal(t.Context(), connect.NewRequest(&skerryv1.ResizeTerminalRequest{ExecutionId: id, Rows: 9, Cols: 9}))
				return err
			},
			"PortForward": func(id string) error {
				s := client.PortForward(t.Context())
				_ = s.Send(&skerryv1.PortForwardRequest{ExecutionId: id, Port: 9})
				_, err := s.Receive()
				return err
			},
		}
		for name, call := range errs {
			made := call(fake)
			for _, id := range []string{term.Id, ended.Id} {
				err := call(id)
				if problem.Of(err).GetReason() != problem.NotFound || strings.ReplaceAll(err.Error(), id, "ID") != strings.ReplaceAll(made.Error(), fake, "ID") {
					t.Errorf("%s by %s: %v, of one that is not there: %v", name, protocol, err, made)
				}
			}
		}
	}
	d.Cancel(c, term.Id)
	if e := c.Get(t, term.Id); e.InputAccepted != 0 {
		t.Errorf("a stranger has typed: %v", e)
	}
}
