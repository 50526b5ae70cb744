package e2e

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/internal/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const e2bProcess = "/process.Process/"

func contains(t *testing.T, got string, want ...string) {
	t.Helper()
	for _, part := range want {
		if !strings.Contains(got, part) {
			t.Errorf("%.1000q lacks %q", got, part)
		}
	}
}

// background starts a process and leaves its stream.
func (s e2bSandbox) background(body string) (pid int) {
	s.t.Helper()
	if err := s.events(e2bProcess+"Start", body, func(e e2bEvent) bool { pid = e.Event.Start.PID; return false }); err != nil {
		s.t.Fatal(err)
	}
	return pid
}

func selecting(pid int, more string) string {
	return fmt.Sprintf(`{"process":{"pid":%d}%s}`, pid, more)
}

func TestE2BCommands(t *testing.T) {
	t.Parallel()
	a := newE2B(t, "", "", "--fake-npus", "2")
	s := a.create(`{"templateID":"` + a.load("box:1", imagetest.Bash(t)) + `","envVars":{"A":"1"}}`)
	s.prints(`echo $USER $PWD $A; exit 3`, "user /home/user 1\n[exit status 3]")
	s.prints(`echo $USER`, "root\n", "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("root:")))
	s.prints(`printf 'a\r\nb\rc\033[1m\377'`, "a\r\nb\rc\033[1m\377")
	s.prints(": "+strings.Repeat("x", 120_000)+"; head -c 300000 /dev/zero", strings.Repeat("\x00", 300_000))
	s.prints(`kill -9 $$`, "[signal: killed]")
	contains(t, s.output(e2bProcess+"Start", e2bCommand("sleep 600", nil), "Connect-Timeout-Ms", "300"), "deadline_exceeded")
	contains(t, s.output(e2bProcess+"Start", `{"process":{"cmd":"true","cwd":"none"}}`), "invalid_argument", "/home/user/none")
	contains(t, s.output(e2bProcess+"Start", `{"process":{"cmd":"true"},"nice":1}`), "invalid_argument", `"nice" is not supported`)
	a.d.eventually("the timeout ends the command", func() bool { return s.envd(200, "POST "+e2bProcess+"List", "{}") == `{"processes":[]}` })

	stubborn := s.background(e2bCommand("trap '' TERM; sleep 600", nil))
	s.prints(fmt.Sprintf("kill -0 %d", stubborn), "")
	reader := s.background(`{"process":{"cmd":"sh","args":["-c","echo $$ >pid; cat >in; exit 4"]},"tag":"a:b"}`)
	s.envd(200, "POST "+e2bProcess+"SendInput", selecting(reader, `,"input":{"stdin":"b25l"}`))
	a.d.kill()
	a.d.start()
	contains(t, s.envd(200, "POST "+e2bProcess+"List", "{}"), fmt.Sprintf(`"pid":%d,"tag":"a:b"`, reader), fmt.Sprintf(`"pid":%d}`, stubborn))
	s.envd(200, "POST "+e2bProcess+"SendInput", `{"process":{"tag":"a:b"},"input":{"stdin":"dHdv"}}`)
	s.envd(200, "POST "+e2bProcess+"CloseStdin", selecting(reader, ""))
	for range 2 { // the second time, it has ended
		if got := s.output(e2bProcess+"Connect", selecting(reader, "")); got != "[exit status 4]" {
			t.Errorf("connect: %q", got)
		}
	}
	s.prints("cat pid in", fmt.Sprint(reader, "\nonetwo"))
	contains(t, s.envd(400, "POST "+e2bProcess+"SendInput", selecting(stubborn, `,"input":{"stdin":"eA=="}`)), "set to true")
	s.envd(200, "POST "+e2bProcess+"SendSignal", selecting(stubborn, `,"signal":"SIGNAL_SIGKILL"`))
	s.envd(404, "POST "+e2bProcess+"SendSignal", selecting(stubborn, `,"signal":"SIGNAL_SIGKILL"`))

	const chips = "set -- /dev/fakenpu?; [ -c $1 ] && echo $# || echo 0"
	leasing := a.create(`{"metadata":{"skerry.npu":"1"}}`)
	for _, c := range []struct {
		in         e2bSandbox
		npu, chips string
	}{{s, "", "0"}, {s, "2", "2"}, {leasing, "", "1"}, {leasing, "0", "0"}} {
		if got := c.in.output(e2bProcess+"Start", e2bCommand(chips, map[string]string{"SKERRY_NPU": c.npu})); got != c.chips+"\n" {
			t.Errorf("SKERRY_NPU=%s: got %q, want %s chips", c.npu, got, c.chips)
		}
	}
	leasing.envd(200, "POST "+e2bProcess+"SendSignal", selecting(leasing.background(e2bCommand("sleep 600", nil)), `,"signal":"SIGNAL_SIGKILL"`))
	a.d.awaitChips(t, "ff")
}

func (s e2bSandbox) awaitE2BState(state string) {
	s.t.Helper()
	s.d.eventually("the sandbox is "+state, func() bool {
		return strings.Contains(s.control(200, "GET /sandboxes/"+s.SandboxID, ""), `"state":"`+state)
	})
}

func TestE2BLifecycle(t *testing.T) {
	t.Parallel()
	a := newE2B(t, "", `image_metadata_key: image
templates:
  served: {start: 'echo up >>~/starts', ready: 'test -s ~/starts'}
  port: {start: '(sleep 0.3; touch /tmp/late; python3 -m http.server -b 127.0.0.1 8000) &', ready: '[ -n "$(ss -Htuln sport = :8000)" ]'}
  typo: {start: pyhton3, ready: 'false'}
  lacking: {ready: 'no-such-program | cat -; false'}
  foreign: {image: "other:1"}`)
	a.create(`{"templateID":"port"}`).prints("ls /tmp/late; : </dev/tcp/127.0.0.1/8000", "/tmp/late\n")
	for name, cause := range map[string]string{"typo": "code 127: bash: line 1: pyhton3", "lacking": "no-such-program: command not found", "foreign": "belongs to one agent"} {
		contains(t, a.control(400, "POST /sandboxes", `{"templateID":"`+name+`"}`), cause)
	}
	a.create(`{"metadata":{"image":"`+a.load("box:1", imagetest.Bash(t))+`"}}`).prints("echo $IMAGE", "busybox\n")
	s := a.create(`{"templateID":"served","metadata":{"a b":"c&d"}}`)
	at := "/sandboxes/" + s.SandboxID
	a.control(204, "POST "+at+"/pause", "")
	a.control(409, "POST "+at+"/pause", "")
	contains(t, s.envd(502, "GET /health", ""), "was not found")
	if left := s.instance().get().Expires.AsTime().Sub(s.instance().get().Created.AsTime()); left.Hours() < 167 {
		t.Errorf("a paused sandbox lasts %v", left)
	}
	a.control(201, "POST /v2"+at+"/connect", "{}")
	s.prints("cat ~/starts", "up\n")
	a.control(204, "POST "+at+"/pause", `{"memory":false}`)
	contains(t, a.control(200, "GET /v2/sandboxes?state=paused&metadata=a%252520b%3Dc%252526d", ""), s.SandboxID, `"metadata":{"a b":"c\u0026d"}`)
	a.control(201, "POST "+at+"/connect", `{"timeout":600}`)
	s.prints("until [ $(wc -l <~/starts) = 2 ]; do sleep 0.02; done", "")
	end := s.instance().get().Expires.AsTime()
	if a.control(200, "POST "+at+"/connect", `{"timeout":5}`); !s.instance().get().Expires.AsTime().Equal(end) {
		t.Error("connect shortened the timeout")
	}
	contains(t, a.control(200, "GET "+at+"/metrics", ""), `"memTotal":`)
	var forks []struct{ Sandbox e2bSandbox }
	if err := json.Unmarshal([]byte(a.control(201, "POST "+at+"/fork", `{"count":2}`)), &forks); err != nil || len(forks) != 2 {
		t.Fatal(forks, err)
	}
	for _, f := range forks {
		f.Sandbox.e2bAPI = a
		a.adopt("in_" + f.Sandbox.SandboxID)
		f.Sandbox.prints("until [ $(wc -l <~/starts) = 3 ]; do sleep 0.02; done", "")
	}

	sleeper := a.create(`{"autoPause":true,"autoResume":{"enabled":true}}`)
	pid := sleeper.background(e2bCommand("sleep 600", nil))
	for _, box := range []e2bSandbox{s, sleeper} {
		a.control(204, "POST /sandboxes/"+box.SandboxID+"/timeout", `{"timeout":0}`)
	}
	a.d.eventually("the timeout deletes", func() bool { return !strings.Contains(a.control(200, "GET /v2/sandboxes", ""), s.SandboxID) })
	a.control(404, "DELETE "+at, "")
	contains(t, s.output(e2bProcess+"Start", e2bCommand("true", nil)), "unavailable", "was not found")
	sleeper.awaitE2BState("paused")
	sleeper.prints(fmt.Sprint("kill -0 ", pid), "")
}

func TestE2BRefusals(t *testing.T) {
	t.Parallel()
	a := newE2B(t, "instances: {max: 2}", "")
	for body, want := range map[string]string{
		`{"iam":{"tokens":{}}}`: "iam is not supported", `{"gpu":1}`: `\"gpu\" is not supported`, `{"timeout":-1}`: "timeout: got number", `{"timeout":9999999}`: `"timeout: `,
		`{"network":{"denyOut":["10.0.0.0/8"]}}`: "network.denyOut", `{"network":{"rules":{"a.example":[]}}}`: "network.rules", `{"metadata":{"e2b.owner":"x"}}`: "is reserved",
		`{"allow_internet_access":false,"network":{"allowOut":["a.example"]}}`: "no network policy", `{"envVars":{"A B":""}}`: "envVars: ", `{`: "not valid JSON",
		`{"volumeMounts":[{"name":"v","path":"/v"}]}`: "/data/v",
	} {
		contains(t, a.control(400, "POST /v2/sandboxes", body), want)
	}
	contains(t, a.control(404, "POST /v2/sandboxes", `{"templateID":"none"}`), "was not found; check its name", "images.allow")
	contains(t, a.control(403, "POST /v2/sandboxes", `{"network":{"allowPublicTraffic":true}}`), "public_previews")
	contains(t, a.control(501, "GET /volumes", ""), "GET /volumes is not supported")
	for _, key := range []string{"", "e2b_00", "sk_wrong"} {
		contains(t, a.want(401, "POST /v2/sandboxes", "{}", "X-API-Key", key), "E2B_API_KEY")
	}
	a.want(200, "GET /v2/sandboxes", "", "X-API-Key", strings.TrimSpace(a.d.commandAs(a.token, "e2b", "key")))

	token := succeed(t, rpc.NewTokenServiceClient(a.http()).CreateToken, &skerryv1.CreateTokenRequest{Subject: "ada"})
	ada := e2bAPI{machines: a.d.machines(t, token.Secret)}
	var hers e2bSandbox
	if err := json.Unmarshal([]byte(ada.control(201, "POST /sandboxes", `{"timeout":60}`)), &hers); err != nil {
		t.Fatal(err)
	}
	hers.e2bAPI = ada
	mine := a.create("{}")
	contains(t, a.control(429, "POST /v2/sandboxes", "{}"), "maximum number of concurrent")
	ada.control(404, "POST /sandboxes/"+mine.SandboxID+"/connect", "{}")
	ada.control(404, "DELETE /sandboxes/"+mine.SandboxID, "")
	if list := ada.control(200, "GET /v2/sandboxes", ""); strings.Contains(list, mine.SandboxID) || strings.Contains(list, "e2b.owner") {
		t.Errorf("her list: %s", list)
	}
	for _, wrong := range []string{"", hers.EnvdAccessToken, mine.TrafficAccessToken, mine.instance().get().Spec.Labels["e2b.owner"]} {
		mine.envd(401, "GET /health", "", "X-Access-Token", wrong)
	}
	hers.prints("echo works", "works\n")
	ada.control(204, "DELETE /sandboxes/"+hers.SandboxID, "")
	succeed(t, rpc.NewTokenServiceClient(a.http()).RevokeToken, &skerryv1.RevokeTokenRequest{TokenId: token.Token.Id})
	hers.envd(401, "GET /health", "")
	a.d.eventually("the audit log has her command", func() bool {
		out := a.d.commandAs(a.token, "audit", "--json", "--agent", "ada")
		return regexp.MustCompile(`"via": *"e2b"`).MatchString(out) && strings.Contains(out, "RunCommand")
	})
}

func TestE2BNetworkRules(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	port := server.URL[strings.LastIndex(server.URL, ":"):]
	a := newE2B(t, fmt.Sprintf("network: {policies: {site: {allow: [localhost%s, 127.0.0.1%[1]s, '[::1]%[1]s']}}}", port), "network: site")
	s := a.create(`{"allow_internet_access":false}`)
	probe := fmt.Sprintf(`for host in localhost 127.0.0.1; do curl -s -o /dev/null -w '%%{http_code} ' --noproxy '' http://$host%s; done`, port)
	s.prints(probe, "403 403 ")
	for rules, want := range map[string]string{
		`{}`: "200 200 ", `{"allow_internet_access":false}`: "403 403 ", `{"allowOut":["a.example"]}`: "200 200 ",
		`{"allowOut":["localhost"],"denyOut":["0.0.0.0/0"]}`: "200 403 ", `{"allowOut":["127.0.0.1/32"],"denyOut":["0.0.0.0/0"]}`: "403 200 ",
	} {
		a.control(204, "PUT /sandboxes/"+s.SandboxID+"/network", rules)
		if got := s.output(e2bProcess+"Start", e2bCommand(probe, nil)); got != want {
			t.Errorf("%s: got %q, want %q", rules, got, want)
		}
	}
}
