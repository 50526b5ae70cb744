package e2b

import (
	"crypto/sha256"
	"encoding/base64"
	"io"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/e2btest"
)

// previewServer returns a request's head, or after an upgrade its first four bytes.
const previewServer = `exec python3 -c '
import socket
s = socket.create_server(("127.0.0.1", 8000))
open("/tmp/up", "w")
while True:
    c = s.accept()[0]
    head = c.recv(9999)
    if b"Upgrade: websocket" in head:
        c.sendall(b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
        c.sendall(c.recv(4).upper())
    else:
        c.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(head) + head)
    c.close()'`

func serving(a devtest.E2BAPI, body string) (s e2bSandbox, host string) {
	s = create(a, body)
	s.background(e2bCommand(previewServer, nil))
	s.prints("until [ -e /tmp/up ]; do sleep 0.02; done", "")
	return s, "8000-" + s.SandboxID + "." + s.Domain
}

func TestE2BPreviews(t *testing.T) {
	t.Parallel()
	const traffic = "E2B-Traffic-Access-Token"
	a := devtest.NewE2B(t, "", "domain: box.example\npublic_previews: true")
	private, host := serving(a, `{"network":{"allowPublicTraffic":false,"maskRequestHost":"app:${PORT}"}}`)
	public, publicHost := serving(a, "{}")
	want(a, 403, "GET /", "", "Host", host)
	want(a, 401, "GET /", "", "Host", host, traffic, public.TrafficAccessToken)
	head := want(a, 200, "GET /a%2Fb?x=1;y", "", "Host", host, traffic, private.TrafficAccessToken)
	if devtest.WantTexts(t, head, "GET /a%2Fb?x=1;y ", "Host: app:8000"); strings.Contains(head, private.TrafficAccessToken) {
		t.Errorf("the server got the token: %s", head)
	}
	devtest.WantTexts(t, want(a, 502, "GET /", "", "Host", "9"+publicHost[4:]), `"message":"The sandbox is running but port is not open"`, `"sandboxId":"`+public.SandboxID+`"`, `"port":9,`)
	want(a, 401, "POST "+e2bProcess+"List", "{}", "Host", "49983"+publicHost[4:])
	want(a, 401, "POST /execute", "{}", "Host", "49999"+publicHost[4:], traffic, public.TrafficAccessToken)
	want(a, 403, "GET /contexts", "", "Host", "49999"+publicHost[4:])

	res, err := request(a, "GET /", nil, "Host", publicHost, "Connection", "Upgrade", "Upgrade", "websocket")
	if err != nil || res.StatusCode != 101 {
		t.Fatal(res, err)
	}
	defer res.Body.Close()
	_, err = io.WriteString(res.Body.(io.Writer), "ping")
	if echo, _ := io.ReadAll(res.Body); string(echo) != "PING" {
		t.Errorf("over a WebSocket: %q, %v", echo, err)
	}

	// Other listeners have never seen these sandboxes.
	other := func(env ...string) devtest.E2BAPI {
		return devtest.E2BAPI{Machines: a.Machines, URL: e2btest.Start(t, devtest.BinDir, append(env, "SKERRY_ENDPOINT="+a.D.Ready.Endpoint, "SKERRY_E2B_DOMAIN=box.example",
			"SKERRY_E2B_SECRET_FILE="+filepath.Join(a.D.Dir, "data", "e2b.secret"))...).URL}
	}
	open, closed := other("SKERRY_TOKEN="+a.Token, "SKERRY_E2B_PUBLIC_PREVIEWS=true"), other()
	sum := sha256.Sum256([]byte("/tmp/up:read::" + private.EnvdAccessToken))
	signed := "/files?path=/tmp/up&signature=" + url.QueryEscape("v1_"+base64.RawStdEncoding.EncodeToString(sum[:]))
	want(open, 200, "GET "+signed, "")
	want(open, 401, "POST "+signed, "")
	want(open, 200, "GET /", "", "Host", publicHost)
	want(closed, 403, "GET /", "", "Host", publicHost)
	want(closed, 200, "GET /", "", "Host", host, traffic, private.TrafficAccessToken)
	want(closed, 401, "GET "+signed, "")
	want(closed, 204, "GET /health", "", private.headers()...)
	want(closed, 200, "GET "+signed, "")

	control(a, 204, "DELETE /sandboxes/"+public.SandboxID, "")
	for _, body := range []string{want(a, 502, "GET /", "", "Host", publicHost), public.envd(502, "GET /health", "")} {
		devtest.WantTexts(t, body, `"code":502`, `"message":"The sandbox was not found"`, `"sandboxId":"`+public.SandboxID+`"`)
	}
}
