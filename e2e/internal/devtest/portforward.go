package devtest

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// judgeServer tells how each connection to its first port ends, talks without
// end on the second, and on the third breaks off.
const judgeServer = `
import socket, struct, threading
def listen(port):
    s = socket.socket(); s.bind(("127.0.0.1", port)); s.listen(128); return s
def judge(c):
    try:
        while data := c.recv(65536):
            if b"?" in data: c.sendall(b"!")
        print("clean", flush=True)
    except OSError: print("broken", flush=True)
def talk(c):
    try:
        while True: c.sendall(b"x" * 65536)
    except OSError: pass
def reset(c):
    c.sendall(b"some"); c.recv(1)
    c.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)); c.close()
def serve(s, f):
    while True: threading.Thread(target=f, args=(s.accept()[0],), daemon=True).start()
ports = [listen(9000), listen(9001), listen(9002)]
for s, f in zip(ports[1:], (talk, reset)): threading.Thread(target=serve, args=(s, f), daemon=True).start()
print("up", flush=True)
serve(ports[0], judge)
`

func (d *Dev) Judge(c *Client) *skerryv1.Execution {
	d.T.Helper()
	c.Write(d.T, "server.py", judgeServer)
	e := c.Start(d.T, "python3 server.py", nil)
	d.Eventually("the server is up", func() bool { return c.Log(d.T, e.Id, "") == "up\n" })
	return e
}

// ForwardTo runs skerry port-forward and gives the local address.
func (d *Dev) ForwardTo(id, ports string, flags ...string) (address string, cmd *exec.Cmd, said *Lines) {
	d.T.Helper()
	cmd = exec.Command(filepath.Join(BinDir, "skerry"), append([]string{"port-forward", id, ports}, flags...)...)
	cmd.Env = d.Env()
	stderr, err := cmd.StderrPipe()
	if err != nil {
		d.T.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		d.T.Fatal(err)
	}
	d.T.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	said = &Lines{}
	go said.read(stderr)
	d.T.Cleanup(func() {
		if d.T.Failed() {
			d.T.Logf("skerry port-forward said:\n%s", said.Text())
		}
	})
	d.Eventually("port-forward listens", func() bool {
		_, after, found := strings.Cut(said.Text(), "forwarding ")
		address, _, _ = strings.Cut(after, " ")
		return found
	})
	return address, cmd, said
}

type Lines struct {
	mu  sync.Mutex
	all strings.Builder
}

func (l *Lines) read(from io.Reader) {
	for in := bufio.NewScanner(from); in.Scan(); {
		l.mu.Lock()
		l.all.WriteString(in.Text() + "\n")
		l.mu.Unlock()
	}
}

func (l *Lines) Text() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.String()
}

// Streams calls over HTTP/2, as both directions need.
func (d *Dev) Streams(token string) rpc.ExecutionServiceClient {
	transport := &http.Transport{Protocols: new(http.Protocols)}
	transport.Protocols.SetUnencryptedHTTP2(true)
	d.T.Cleanup(transport.CloseIdleConnections)
	return rpc.NewExecutionServiceClient(&http.Client{Transport: TLSBearer{token, transport}}, d.Ready.Endpoint)
}

type PortStream = connect.BidiStreamForClient[skerryv1.PortForwardRequest, skerryv1.PortForwardResponse]

// OpenPort gives a forwarded connection that is made.
func (d *Dev) OpenPort(ctx context.Context, token, id string, port uint32) (*PortStream, error) {
	s := d.Streams(token).PortForward(ctx)
	_ = s.Send(&skerryv1.PortForwardRequest{ExecutionId: id, Port: port})
	_, err := s.Receive()
	return s, err
}
