package admin

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
	"skerry.internal/internal/testkit/waittest"
)

const (
	asOtherUser     = "setpriv --reuid 54391 --regid 54391 --clear-groups "
	pythonWithHTTPX = "/opt/skerry-tools/mcp1/bin/python"
	// pythonCall makes a call with each Python client.
	pythonCall = `PYTHONPATH=$PYTHON_CLIENT ` + pythonWithHTTPX + ` -c 'import asyncio, skerry
async def call(): print((await skerry.AsyncClient().tokens.get_own_token()).token.subject)
try: print(skerry.Client().tokens.get_own_token().token.subject)
finally: asyncio.run(call())'`
	// recorder prints all that it receives on a port.
	recorder = `/usr/bin/python3 -uc 'import socket, sys
server = socket.create_server(("127.0.0.1", int(sys.argv[1])))
print("listening")
while True:
    with server.accept()[0] as c:
        try: print(c.recv(65536)); c.sendall(b"HTTP/1.1 400 No\r\nContent-Length: 0\r\n\r\n")
        except OSError: pass' `
)

// userShell has the context file of d, and the Python client.
func userShell(t *testing.T, d *devtest.Dev) func(line string) (string, error) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root, to act as another user")
	}
	tooltest.Require(t, "mcp1")
	source := t.TempDir() // Python saves its bytecode in this copy
	if err := os.CopyFS(source, os.DirFS("../../deploy/python/src")); err != nil {
		t.Fatal(err)
	}
	home := t.TempDir()
	return func(line string) (string, error) {
		cmd := exec.CommandContext(waittest.Context(t), "sh", "-ec", line)
		cmd.Dir = d.Dir
		cmd.Env = append(d.Env(), "HOME="+home, "SUDO_UID=", "PATH="+devtest.BinDir+":"+os.Getenv("PATH"), "PYTHON_CLIENT="+source)
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
}

// editContext writes a copy of the context file with one key changed, and returns a prefix that selects it.
func editContext(t *testing.T, d *devtest.Dev, key, value string) string {
	t.Helper()
	var saved map[string]string
	text, err := os.ReadFile(d.Dir + "/context.json")
	if err == nil {
		err = json.Unmarshal(text, &saved)
	}
	if err != nil {
		t.Fatal(err)
	}
	saved[key] = value
	if text, err = json.Marshal(saved); err != nil {
		t.Fatal(err)
	}
	return "export SKERRY_CONTEXT=" + devtest.WriteFile(t, filepath.Join(d.Dir, key+".json"), string(text)) + "; "
}

// relay forwards a port as ssh -L does, and records what passes.
func relay(t *testing.T, to string, seen io.Writer) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	forward := func(near net.Conn) {
		defer near.Close()
		far, err := net.Dial("tcp", to)
		if err != nil {
			return
		}
		defer far.Close()
		go func() { _, _ = io.Copy(near, far) }()
		_, _ = io.Copy(far, io.TeeReader(near, seen))
	}
	go func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			go forward(near)
		}
	}()
	return l.Addr().String()
}

//skerry:test needs=mcp1
func TestSavedTokenGoesOnlyToAProvedServer(t *testing.T) {
	t.Parallel()
	address := suitetest.FreeAddress(t)
	d := devtest.NewWith(t, []string{"--listen", address})
	run := userShell(t, d)
	released := editContext(t, d, "server_cert", "")
	before := editContext(t, d, "unused", "")
	var relayed devtest.Output
	forwarded := editContext(t, d, "endpoint", "http://"+relay(t, address, &relayed))
	d.Stop()
	d.Start()
	for _, context := range []string{"", before, released, forwarded, "export SKERRY_ENDPOINT=" + address + " SKERRY_TOKEN=" + d.Ready.Token + "; "} {
		if out, err := run(context + "skerry sh 'echo $((6*7))'; " + pythonCall); err != nil || out != "42\ndev\ndev\n" {
			t.Errorf("%s%v: %s", context, err, out)
		}
	}
	if seen := relayed.String(); seen == "" || strings.Contains(seen, d.Ready.Token) {
		t.Errorf("a relay saw %d bytes, which must not have the token", len(seen))
	}

	d.Stop()
	var received devtest.Output
	other := exec.Command("sh", "-c", "exec "+asOtherUser+recorder+strings.TrimPrefix(address, "127.0.0.1:"))
	other.Dir, other.Stdout, other.Stderr = "/", &received, &received
	if err := other.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = other.Process.Kill(), other.Wait() })
	waittest.Until(t, "the other user's server", func() bool { return received.String() != "" })
	for _, context := range []string{"", released} {
		for _, line := range []string{"skerry token show", "skerry mcp call list_files", "skerry docker", pythonCall} {
			if out, err := run(context + line); err == nil || !strings.Contains(out, "got no token") {
				t.Errorf("%s%s: %v: %s", context, line, err, out)
			}
		}
	}
	if strings.Contains(received.String(), d.Ready.Token) {
		t.Error("the other user has the token")
	}
	// The remedy for a server that the user trusts is also the positive control.
	_, _ = run(released + "SKERRY_TOKEN=chosen skerry token show")
	waittest.Until(t, "a token that the user names", func() bool { return strings.Contains(received.String(), "Bearer chosen") })
}

//skerry:test needs=mcp1
func TestAnotherCertificateGetsNoToken(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	run := userShell(t, d)
	d.Stop()
	pair, err := tls.LoadX509KeyPair(devtest.Certificate(t, t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{pair}})
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("got %s", r.URL) })}
	go func() { _ = server.Serve(l) }()
	defer server.Close()
	context := editContext(t, d, "endpoint", "http://"+l.Addr().String())
	for _, line := range []string{"skerry token show", pythonCall} {
		if out, err := run(context + line); err == nil || !strings.Contains(out, "got no token") {
			t.Errorf("%s: %v: %s", line, err, out)
		}
	}
}

//skerry:test needs=mcp1
func TestDirectoriesOfOtherUsersAreRefused(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	run := userShell(t, d)
	site, err := os.MkdirTemp("", "site")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(site) })
	prefix := fmt.Sprintf("cd %s; ", site)
	if out, err := run(prefix + `chmod 755 .; mkdir -m 755 foreign linked; mkdir -m 777 open; chown 54391 foreign
		for dir in foreign open linked; do echo '{"format": 1, "started": {}, "advertised": {}}' >$dir/up.json; done
		touch foreign/runner.yaml; ln -s ../foreign/runner.yaml linked; cp $SKERRY_CONTEXT open`); err != nil {
		t.Fatal(err, out)
	}
	const owned, writable = "foreign belongs to user 54391", "open is writable by all users"
	listen := "skerry dev --listen 127.0.0.1:0 "
	explicit := fmt.Sprintf("SKERRY_ENDPOINT=%s SKERRY_TOKEN=%s ", d.Ready.Endpoint, d.Ready.Token)
	var remedy string
	for line, want := range map[string]string{
		"skerry up --local --dir foreign":                        owned,
		"skerry up --local --dir foreign/new":                    owned,
		"skerry up --local --dir linked":                         owned,
		"skerry up --local --dir open":                           writable,
		"skerry down --dir foreign":                              owned,
		"skerry up-dial foreign":                                 owned,
		listen + "--data foreign":                                owned,
		listen + "--data new --context open/new.json":            writable,
		listen + "--data new --ready-file open/ready":            writable,
		"skerry token show --context open/context.json":          writable,
		"export SKERRY_CONTEXT=open/context.json; " + pythonCall: "open is writable by other users",
		explicit + "skerry docker --context foreign/none.json":   owned,
		explicit + "skerry e2b --context open/new.json":          writable,
	} {
		out, err := run(prefix + line)
		if err == nil || !strings.Contains(out, want) {
			t.Errorf("%s: %v, want %q: %s", line, err, want, out)
		}
		if want == writable {
			_, remedy, _ = strings.Cut(out, "if you trust them, run: ")
		}
	}
	if out, err := run(prefix + "ls foreign open; " + remedy + "\nexport SKERRY_CONTEXT=open/context.json; skerry sh true; " + pythonCall); err != nil ||
		out != "foreign:\nrunner.yaml\nup.json\n\nopen:\ncontext.json\nup.json\ndev\ndev\n" {
		t.Errorf("after %s: %v: %s", remedy, err, out)
	}
}

//skerry:test needs=mcp1
func TestTakenLocalDirectoryIsNotUsed(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	run := userShell(t, d)
	// In a mount namespace, so that /tmp is this test's own.
	script := fmt.Sprintf(`export SKERRY_ENDPOINT=%s SKERRY_TOKEN=%s HOME=/tmp/h SKERRY_CONTEXT=/tmp/h/none
		exec 3<$(command -v skerry); mount -t tmpfs tmp /tmp; cd /tmp; cat <&3 >skerry; chmod +x skerry
		mkdir h skerry-user-0; chown 54391 skerry-user-0
		./skerry docker -- sh -c 'echo $DOCKER_HOST; find ~/.config/skerry/binds -name "*.private" -lname "/tmp/h/docker/*" | wc -l'
		echo taken: $(ls skerry-user-0).
		chown 54391 h/.config/skerry/binds; ! ./skerry docker -- true`, d.Ready.Endpoint, d.Ready.Token)
	out, err := run("unshare --mount sh -e " + devtest.WriteFile(t, d.Dir+"/script", script))
	if err != nil {
		t.Fatal(err, out)
	}
	devtest.WantInOrder(t, script, out, "unix:///tmp/h/.config/skerry/binds/skerry-", "\n1\n", "taken: .", "no private directory")
}
