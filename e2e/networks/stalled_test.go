package networks

import (
	"context"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// deafServer accepts and neither reads nor closes; from its second port it talks
// without end.
const deafServer = `
import socket, threading
def listen(port):
    s = socket.socket(); s.bind(("127.0.0.1", port)); s.listen(128); return s
deaf, talker = listen(9000), listen(9001)
print("up", flush=True)
held = []
def talk(c):
    try:
        while True: c.sendall(b"x" * 65536)
    except OSError: pass
def talkers():
    while True: threading.Thread(target=talk, args=(talker.accept()[0],), daemon=True).start()
threading.Thread(target=talkers, daemon=True).start()
while True: held.append(deaf.accept()[0])
`

// Connections on which one side does not read hold up nobody else on the link
// between coordinator and runner (I10).
func TestStalledForwardsHoldUpNobody(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	c, token := d.Agent("staller")
	c.Write(t, "server.py", deafServer)
	e := c.Start(t, "python3 server.py", nil)
	d.Eventually("the server is up", func() bool { return c.Log(t, e.Id, "") == "up\n" })
	other, _ := d.Agent("bystander")
	works := func(what string) {
		t.Helper()
		ctx := waittest.Context(t)
		res, err := other.Executions.RunShell(ctx, connect.NewRequest(&skerryv1.RunShellRequest{Command: "head -c 100000 /dev/zero | tr '\\0' a"}))
		if err != nil || len(res.Msg.Execution.Stdout.Text) == 0 {
			t.Fatalf("%s: another agent's call: %v, %v", what, res, err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), waittest.Limit(t))
	defer cancel()
	for port, what := range map[uint32]string{9000: "a server that does not read", 9001: "clients that do not read"} {
		for range 30 {
			s, err := d.OpenPort(ctx, token, e.Id, port)
			if err != nil {
				t.Fatal(err)
			}
			if port == 9001 {
				continue
			}
			go func() { // until it is stuck
				for s.Send(&skerryv1.PortForwardRequest{Data: make([]byte, 60000)}) == nil {
				}
			}()
		}
		time.Sleep(3 * time.Second) // what is stuck tells nobody
		works(what)
	}
	d.Cancel(c, e.Id)
}
