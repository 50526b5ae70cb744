package clients

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/tooltest"
)

// nginx starts Debian's nginx with the given directives in and beside its http block.
func nginx(s devtest.SetupShell, address, http, top string) (kill func()) {
	s.T.Helper()
	const module = "/usr/lib/nginx/modules/ngx_stream_module.so"
	tooltest.Require(s.T, "nginx")
	conf := fmt.Sprintf("load_module %s; daemon off; master_process off; pid nginx.pid; error_log nginx.log; events {}\n%s\nhttp { access_log off;\n", module, top)
	for _, kind := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		conf += kind + "_temp_path nginx-temp;\n"
	}
	if err := os.WriteFile(filepath.Join(s.Dir, "nginx.conf"), []byte(conf+http+"}\n"), 0o600); err != nil {
		s.T.Fatal(err)
	}
	const nginx = `/usr/sbin/nginx -p "$PWD" -e nginx.log -c nginx.conf`
	s.Run(nginx + " -t")
	kill = background(s, nginx)
	s.Eventually("nginx listens", func() bool {
		conn, err := net.Dial("tcp", address)
		return err == nil && conn.Close() == nil
	})
	return kill
}

// background runs one program until kill or the end of the test.
func background(s devtest.SetupShell, line string) (kill func()) {
	cmd := s.Command("exec " + line)
	cmd.Stderr = &s.Log
	if err := cmd.Start(); err != nil {
		s.T.Fatal(err)
	}
	kill = func() { _, _ = cmd.Process.Signal(syscall.SIGKILL), cmd.Wait() }
	s.T.Cleanup(kill)
	return kill
}

// expect runs a line, from any goroutine, and matches its output.
func expect(s devtest.SetupShell, line, pattern string) {
	if out, err := s.Command(line).CombinedOutput(); err != nil || !regexp.MustCompile(pattern).Match(out) {
		s.T.Errorf("%s: %v, want %q:\n%s", line, err, pattern, out)
	}
}

// useEndpoint replaces the context with one for an admin at a proxy.
func useEndpoint(s devtest.SetupShell, url, caFile string) {
	s.Run(fmt.Sprintf(`printf '{"endpoint": "%s", "ca_file": "%s", "token": "%%s"}' "$(cat c1/admin.token)" >context.json`, url, caFile))
}

// followInPython prints the pages of a command's output.
const followInPython = `import sys, skerry
c = skerry.Client()
e = c.executions.run_shell(command=sys.argv[1], options=skerry.messages.RunOptions(background=True, concurrent=True)).execution
print([b"".join(r.data for r in page.records) for page in c.follow(e.id)])`

// With SKERRY_LONG, nginx and the coordinator have their default timeouts.
//
//skerry:test needs=mcp1,nginx
func TestNginxWithDefaults(t *testing.T) {
	t.Parallel()
	const python = "/opt/skerry-tools/mcp1/bin/python" // it has httpx
	tooltest.Require(t, "mcp1")
	s, api, proxy := devtest.NewSetupShell(t), suitetest.FreeAddress(t), suitetest.FreeAddress(t)
	timeout, silence, keepAlive := suitetest.Size(5, 60), suitetest.Size(7, 70), suitetest.Size(200, 0)
	join := s.Run("coordinator init --advertise " + api + devtest.HostFlags("c1"))
	s.Daemon(fmt.Sprintf("env SKERRY_COORDINATOR_KEEP_ALIVE=%dms coordinator --config etc/c1.yaml", keepAlive))
	s.Run(join + devtest.HostFlags("n1"))
	s.Daemon("runnerd --config etc/n1.yaml")
	s.Await("skerry sh true")
	server := fmt.Sprintf("server { listen %s; location / { proxy_pass https://%s; proxy_read_timeout %d; } }", proxy, api, timeout)
	kill := nginx(s, proxy, server, "")
	useEndpoint(s, "http://"+proxy, "")

	slow := fmt.Sprintf("echo a; sleep %d; echo b", silence)
	mcp := fmt.Sprintf(`curl -sSf -H "Authorization: Bearer $(cat c1/admin.token)" -H 'Content-Type: application/json' http://%s/mcp -d '{"jsonrpc": "2.0", "id": 1,
		"method": "tools/call", "params": {"name": "run_shell", "arguments": {"command": "sleep %d; echo $((6 * 7))x", "concurrent": true, "wait_ms": 30000}}}' -H Accept:`, proxy, min(silence, 20))
	source, _ := filepath.Abs("../../deploy/python/src")
	background(s, "skerry inbox --follow --keep >inbox")
	var calls sync.WaitGroup
	for line, want := range map[string]string{
		"skerry sh --concurrent --wait 5m '" + slow + "'":                                        `^a\nb\n$`,
		"skerry exec logs --follow --json $(skerry sh --concurrent --background '" + slow + "')": `^(.*\n){4}$`,
		fmt.Sprintf("PYTHONPATH=%s %s -B -c '%s' '%s'", source, python, followInPython, slow):    `^\[b'', b'a\\n', b'b\\n', b''\]`,
		mcp + "application/json":  `^ +\{.*42x`,
		mcp + "text/event-stream": `^(: keep-alive\n\n)+event: message\ndata: .*42x`,
	} {
		calls.Go(func() { expect(s, line, want) })
	}
	calls.Wait()
	s.Run("! grep 'timed out' nginx.log >&2")

	// Output arrives while the command runs, and continues after the proxy restarts.
	background(s, "skerry sh --concurrent --wait 5m 'echo a; until [ -e go ]; do sleep 0.1; done; echo b' >out")
	s.Await("grep -x a out")
	kill()
	nginx(s, proxy, server, "")
	s.Run("skerry sh --concurrent 'touch go'; skerry timer create --after 1s reminder")
	s.Await("grep -x b out && grep reminder inbox")
	expect(s, "cat out", `^a\nb\n$`)

	s.Refused("head -c 1100000 /dev/urandom >big; skerry file put big", "client_max_body_size")
	s.Run(`mkdir -m 700 n2; skerry token create --runner n2 >n2/token; chmod 600 n2/token`)
	s.Run(fmt.Sprintf(`echo "{name: n2, data_dir: $PWD/n2/data, token_file: n2/token, coordinators: ['http://%s']}" >etc/n2.yaml`, proxy))
	s.Daemon("runnerd --config etc/n2.yaml")
	s.Said("a proxy must pass on the Upgrade header")
}

// example returns a shipped configuration with the values that a site replaces.
func example(t *testing.T, name string, values ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../deploy/nginx", name))
	if err != nil {
		t.Fatal(err)
	}
	out := strings.NewReplacer(values...).Replace(string(text))
	if strings.Contains(out, "10.0.0.") || regexp.MustCompile(`(?m)^\s*listen \d+[ ;]`).MatchString(out) {
		t.Fatalf("an address is not on loopback:\n%s", out)
	}
	return out
}

//skerry:test needs=nginx
func TestNginxWithTheExample(t *testing.T) {
	t.Parallel()
	s := devtest.NewSetupShell(t)
	first, second, down, web, members := suitetest.FreeAddress(t), suitetest.FreeAddress(t), suitetest.FreeAddress(t), suitetest.FreeAddress(t), suitetest.FreeAddress(t)
	s.Run("coordinator init --advertise " + first + " --cluster-listen " + suitetest.FreeAddress(t) + devtest.HostFlags("c1"))
	s.Daemon("coordinator --config etc/c1.yaml")
	s.Await("skerry runner list")
	cert, key := devtest.Certificate(t, s.Dir)
	site := []string{"10.0.0.1:7420", first, "10.0.0.2:7420", second, "10.0.0.3:7420", down, "listen 443", "listen " + web, "listen 7420", "listen " + members,
		"/etc/nginx/skerry.crt", cert, "/etc/nginx/skerry.key", key, "/etc/skerry/", s.Dir + "/etc/"}
	nginx(s, web, example(t, "skerry-http.conf", site...), example(t, "skerry-stream.conf", site...))
	useEndpoint(s, "https://"+web, cert)

	s.Run("skerry cluster join-token --coordinator >token")
	s.Run("coordinator join " + members + " --token-file token --advertise " + second + " --cluster-listen " + suitetest.FreeAddress(t) + devtest.HostFlags("c2"))
	s.Daemon("coordinator --config etc/c2.yaml")
	s.Await("skerry cluster members | grep -w c2")
	if strings.Contains(s.Log.String(), `announce this coordinator" error="unavailable: the cluster has no leader`) {
		t.Error("c2 announced itself to itself, and waited for a leader")
	}
	s.Run("skerry cluster join-token --runner >token")
	s.Refused("runnerd join --token-file token "+web+devtest.HostFlags("n1"), "no proxy terminates TLS")
	s.Run("runnerd join --token-file token " + members + devtest.HostFlags("n1"))
	s.Daemon("runnerd --config etc/n1.yaml")
	s.Run(`mkdir -m 700 n2; skerry token create --runner n2 >n2/token; chmod 600 n2/token`)
	s.Run(fmt.Sprintf(`echo "{name: n2, data_dir: $PWD/n2/data, token_file: n2/token, coordinators: ['https://%s'], tls: {ca_file: %s}}" >etc/n2.yaml`, web, cert))
	s.Daemon("runnerd --config etc/n2.yaml")
	s.Await("skerry sh --runner n1 true && skerry sh --runner n2 true")

	s.Run("head -c 20000000 /dev/urandom >big; skerry file put --runner n1 big")
	s.Run(`ws() { skerry workspace list | grep -w $1 | grep -o 'ws_\w*'; }; skerry transfer start --wait $(ws n1):big $(ws n2)`)
	s.Run("skerry file get --runner n2 big copy; cmp big copy")
	expect(s, `curl -sS --cacert tls.crt -o /dev/null -w '%{http_code}' -H 'Origin: https://`+web+`' --data-urlencode "token=$(cat c1/admin.token)" https://`+web+`/ui/login`, "^303$")
	checkForwardedEcho(t, s)

	id := s.Run("skerry instance start --runner n1")
	background(s, "skerry port-forward --reverse "+id+" "+devtest.StartGateway(t).Port+":8000")
	s.Await("skerry sh --instance " + id + " 'curl -s host.docker.internal:8000' | grep hello")
	s.Run("skerry instance delete " + id)
}

func checkForwardedEcho(t *testing.T, s devtest.SetupShell) {
	t.Helper()
	id := s.Run(`skerry run --runner n1 --background -- python3 -uc 'import socket
server = socket.create_server(("127.0.0.1", 8000)); print("ready")
conn = server.accept()[0]
while data := conn.recv(100): conn.sendall(data)'`)
	s.Await("skerry exec logs " + id + " | grep ready")
	address, _, said := s.ForwardTo(id, "0:8000")
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	for _, word := range []string{"one", "two"} {
		echo := make([]byte, len(word))
		_, _ = conn.Write([]byte(word)) // the read reports a failure
		if _, err := io.ReadFull(conn, echo); err != nil || string(echo) != word {
			t.Errorf("echo of %q: %q, %v\n%s", word, echo, err, said.Text())
		}
	}
	_ = conn.Close()
	s.Run("skerry exec cancel " + id)
}
