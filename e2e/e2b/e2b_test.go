package e2b

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const e2bProcess = "/process.Process/"

// background starts a process and leaves its stream.
func (s e2bSandbox) background(body string) (pid int) {
	s.T.Helper()
	if err := s.events(e2bProcess+"Start", body, func(e e2bEvent) bool { pid = e.Event.Start.PID; return false }); err != nil {
		s.T.Fatal(err)
	}
	return pid
}

func selecting(pid int, more string) string {
	return fmt.Sprintf(`{"process":{"pid":%d}%s}`, pid, more)
}

func TestE2BCommands(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "", "", "--fake-npus", "2")
	s := create(a, `{"templateID":"`+a.Load("box:1", imagetest.Bash(t))+`","envVars":{"A":"1"}}`)
	s.prints(`echo $USER $PWD $A; exit 3`, "user /home/user 1\n[exit status 3]")
	s.prints(`echo $USER`, "root\n", "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("root:")))
	s.prints(`printf 'a\r\nb\rc\033[1m\377'`, "a\r\nb\rc\033[1m\377")
	s.prints(": "+strings.Repeat("x", 120_000)+"; head -c 300000 /dev/zero", strings.Repeat("\x00", 300_000))
	s.prints(`kill -9 $$`, "[signal: killed]")
	devtest.WantTexts(t, s.output(e2bProcess+"Start", e2bCommand("sleep 600", nil), "Connect-Timeout-Ms", "300"), "deadline_exceeded")
	devtest.WantTexts(t, s.output(e2bProcess+"Start", `{"process":{"cmd":"true","cwd":"none"}}`), "invalid_argument", "/home/user/none")
	devtest.WantTexts(t, s.output(e2bProcess+"Start", `{"process":{"cmd":"true"},"nice":1}`), "invalid_argument", `"nice" is not supported`)
	a.D.Eventually("the timeout ends the command", func() bool { return s.envd(200, "POST "+e2bProcess+"List", "{}") == `{"processes":[]}` })

	stubborn := s.background(e2bCommand("trap '' TERM; sleep 600", nil))
	s.prints(fmt.Sprintf("kill -0 %d", stubborn), "")
	reader := s.background(`{"process":{"cmd":"sh","args":["-c","echo $$ >pid; cat >in; exit 4"]},"tag":"a:b"}`)
	s.envd(200, "POST "+e2bProcess+"SendInput", selecting(reader, `,"input":{"stdin":"b25l"}`))
	a.D.Kill()
	a.D.Start()
	devtest.WantTexts(t, s.envd(200, "POST "+e2bProcess+"List", "{}"), fmt.Sprintf(`"pid":%d,"tag":"a:b"`, reader), fmt.Sprintf(`"pid":%d}`, stubborn))
	s.envd(200, "POST "+e2bProcess+"SendInput", `{"process":{"tag":"a:b"},"input":{"stdin":"dHdv"}}`)
	s.envd(200, "POST "+e2bProcess+"CloseStdin", selecting(reader, ""))
	for range 2 { // the second time, it has ended
		if got := s.output(e2bProcess+"Connect", selecting(reader, "")); got != "[exit status 4]" {
			t.Errorf("connect: %q", got)
		}
	}
	s.prints("cat pid in", fmt.Sprint(reader, "\nonetwo"))
	devtest.WantTexts(t, s.envd(400, "POST "+e2bProcess+"SendInput", selecting(stubborn, `,"input":{"stdin":"eA=="}`)), "set to true")
	s.envd(200, "POST "+e2bProcess+"SendSignal", selecting(stubborn, `,"signal":"SIGNAL_SIGKILL"`))
	s.envd(404, "POST "+e2bProcess+"SendSignal", selecting(stubborn, `,"signal":"SIGNAL_SIGKILL"`))

	const chips = "set -- /dev/fakenpu?; [ -c $1 ] && echo $# || echo 0"
	leasing := create(a, `{"metadata":{"skerry.npu":"1"}}`)
	for _, c := range []struct {
		in         e2bSandbox
		npu, chips string
	}{{s, "", "0"}, {s, "2", "2"}, {leasing, "", "1"}, {leasing, "0", "0"}} {
		if got := c.in.output(e2bProcess+"Start", e2bCommand(chips, map[string]string{"SKERRY_NPU": c.npu})); got != c.chips+"\n" {
			t.Errorf("SKERRY_NPU=%s: got %q, want %s chips", c.npu, got, c.chips)
		}
	}
	create(a, `{"metadata":{"skerry.lease_npu":"2"}}`).prints("ls /dev | grep npu; skerry-lease --npu 2 ls /dev | grep -c npu", "2\n")
	leasing.envd(200, "POST "+e2bProcess+"SendSignal", selecting(leasing.background(e2bCommand("sleep 600", nil)), `,"signal":"SIGNAL_SIGKILL"`))
	a.D.AwaitChips(t, "ff")
}

func (s e2bSandbox) awaitE2BState(state string) {
	s.T.Helper()
	s.D.Eventually("the sandbox is "+state, func() bool {
		return strings.Contains(control(s.E2BAPI, 200, "GET /sandboxes/"+s.SandboxID, ""), `"state":"`+state)
	})
}

//skerry:test quick
func TestE2BLifecycle(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "", `image_metadata_key: image
templates:
  served: {start: 'echo up >>~/starts', ready: 'test -s ~/starts'}
  port: {start: '(sleep 0.3; touch /tmp/late; python3 -m http.server -b 127.0.0.1 8000) &', ready: '[ -n "$(ss -Htuln sport = :8000)" ]'}
  typo: {start: pyhton3, ready: 'false'}
  lacking: {ready: 'no-such-program | cat -; false'}
  foreign: {image: "other:1"}`)
	create(a, `{"templateID":"port"}`).prints("ls /tmp/late; : </dev/tcp/127.0.0.1/8000", "/tmp/late\n")
	for name, cause := range map[string]string{"typo": "code 127: bash: line 1: pyhton3", "lacking": "no-such-program: command not found", "foreign": "belongs to one agent"} {
		devtest.WantTexts(t, control(a, 400, "POST /sandboxes", `{"templateID":"`+name+`"}`), cause)
	}
	create(a, `{"metadata":{"image":"`+a.Load("box:1", imagetest.Bash(t))+`"}}`).prints("echo $IMAGE", "busybox\n")
	s := create(a, `{"templateID":"served","metadata":{"a b":"c&d"}}`)
	at := "/sandboxes/" + s.SandboxID
	control(a, 204, "POST "+at+"/pause", "")
	control(a, 409, "POST "+at+"/pause", "")
	devtest.WantTexts(t, s.envd(502, "GET /health", ""), "was not found")
	if left := s.instance().Get().Expires.AsTime().Sub(s.instance().Get().Created.AsTime()); left.Hours() < 167 {
		t.Errorf("a paused sandbox lasts %v", left)
	}
	control(a, 201, "POST /v2"+at+"/connect", "{}")
	s.prints("cat ~/starts", "up\n")
	control(a, 204, "POST "+at+"/pause", `{"memory":false}`)
	devtest.WantTexts(t, control(a, 200, "GET /v2/sandboxes?state=paused&metadata=a%252520b%3Dc%252526d", ""), s.SandboxID, `"metadata":{"a b":"c\u0026d"}`)
	control(a, 201, "POST "+at+"/connect", `{"timeout":600}`)
	s.prints("until [ $(wc -l <~/starts) = 2 ]; do sleep 0.02; done", "")
	end := s.instance().Get().Expires.AsTime()
	if control(a, 200, "POST "+at+"/connect", `{"timeout":5}`); !s.instance().Get().Expires.AsTime().Equal(end) {
		t.Error("connect shortened the timeout")
	}
	devtest.WantTexts(t, control(a, 200, "GET "+at+"/metrics", ""), `"memTotal":`)
	var forks []struct{ Sandbox e2bSandbox }
	if err := json.Unmarshal([]byte(control(a, 201, "POST "+at+"/fork", `{"count":2}`)), &forks); err != nil || len(forks) != 2 {
		t.Fatal(forks, err)
	}
	for _, f := range forks {
		f.Sandbox.E2BAPI = a
		a.Adopt("in_" + f.Sandbox.SandboxID)
		f.Sandbox.prints("until [ $(wc -l <~/starts) = 3 ]; do sleep 0.02; done", "")
	}

	sleeper := create(a, `{"autoPause":true,"autoResume":{"enabled":true}}`)
	pid := sleeper.background(e2bCommand("sleep 600", nil))
	for _, box := range []e2bSandbox{s, sleeper} {
		control(a, 204, "POST /sandboxes/"+box.SandboxID+"/timeout", `{"timeout":0}`)
	}
	a.D.Eventually("the timeout deletes", func() bool { return !strings.Contains(control(a, 200, "GET /v2/sandboxes", ""), s.SandboxID) })
	control(a, 404, "DELETE "+at, "")
	devtest.WantTexts(t, s.output(e2bProcess+"Start", e2bCommand("true", nil)), "unavailable", "was not found")
	sleeper.awaitE2BState("paused")
	sleeper.prints(fmt.Sprint("kill -0 ", pid), "")
}

func TestE2BRefusals(t *testing.T) {
	t.Parallel()
	a := devtest.NewE2B(t, "instances: {max: 2}", "")
	for body, want := range map[string]string{
		`{"iam":{"tokens":{}}}`: "iam is not supported", `{"gpu":1}`: `\"gpu\" is not supported`, `{"timeout":-1}`: "timeout: got number", `{"timeout":9999999}`: `"timeout: `,
		`{"network":{"denyOut":["10.0.0.0/8"]}}`: "network.denyOut", `{"network":{"rules":{"a.example":[]}}}`: "network.rules", `{"metadata":{"e2b.owner":"x"}}`: "is reserved",
		`{"allow_internet_access":false,"network":{"allowOut":["a.example"]}}`: "no network policy", `{"envVars":{"A B":""}}`: "envVars: ", `{`: "not valid JSON",
		`{"volumeMounts":[{"name":"v","path":"/v"}]}`: "/data/v",
	} {
		devtest.WantTexts(t, control(a, 400, "POST /v2/sandboxes", body), want)
	}
	devtest.WantTexts(t, control(a, 404, "POST /v2/sandboxes", `{"templateID":"none"}`), "was not found; check its name", "images.allow")
	devtest.WantTexts(t, control(a, 403, "POST /v2/sandboxes", `{"network":{"allowPublicTraffic":true}}`), "public_previews")
	devtest.WantTexts(t, control(a, 501, "GET /volumes", ""), "GET /volumes is not supported")
	for _, key := range []string{"", "e2b_00", "sk_wrong"} {
		devtest.WantTexts(t, want(a, 401, "POST /v2/sandboxes", "{}", "X-API-Key", key), "E2B_API_KEY")
	}
	want(a, 200, "GET /v2/sandboxes", "", "X-API-Key", strings.TrimSpace(a.D.CommandAs(a.Token, "e2b", "key")))

	token := devtest.Succeed(t, rpc.NewTokenServiceClient(a.HTTP()).CreateToken, &skerryv1.CreateTokenRequest{Subject: "ada"})
	ada := devtest.E2BAPI{Machines: a.D.Machines(t, token.Secret)}
	var hers e2bSandbox
	if err := json.Unmarshal([]byte(control(ada, 201, "POST /sandboxes", `{"timeout":60}`)), &hers); err != nil {
		t.Fatal(err)
	}
	hers.E2BAPI = ada
	mine := create(a, "{}")
	devtest.WantTexts(t, control(a, 429, "POST /v2/sandboxes", `{"metadata":{"skerry.capacity_wait":"0"}}`), "maximum number of concurrent")
	control(ada, 404, "POST /sandboxes/"+mine.SandboxID+"/connect", "{}")
	control(ada, 404, "DELETE /sandboxes/"+mine.SandboxID, "")
	if list := control(ada, 200, "GET /v2/sandboxes", ""); strings.Contains(list, mine.SandboxID) || strings.Contains(list, "e2b.owner") {
		t.Errorf("her list: %s", list)
	}
	for _, wrong := range []string{"", hers.EnvdAccessToken, mine.TrafficAccessToken, mine.instance().Get().Spec.Labels["e2b.owner"]} {
		mine.envd(401, "GET /health", "", "X-Access-Token", wrong)
	}
	hers.prints("echo works", "works\n")
	control(ada, 204, "DELETE /sandboxes/"+hers.SandboxID, "")
	devtest.Succeed(t, rpc.NewTokenServiceClient(a.HTTP()).RevokeToken, &skerryv1.RevokeTokenRequest{TokenId: token.Token.Id})
	hers.envd(401, "GET /health", "")
	a.D.Eventually("the audit log has her command", func() bool {
		out := a.D.CommandAs(a.Token, "audit", "--json", "--agent", "ada")
		return regexp.MustCompile(`"via": *"e2b"`).MatchString(out) && strings.Contains(out, "RunCommand")
	})
}

func TestE2BNetworkRules(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer server.Close()
	port := server.URL[strings.LastIndex(server.URL, ":"):]
	a := devtest.NewE2B(t, fmt.Sprintf("network: {policies: {site: {allow: [localhost%s, 127.0.0.1%[1]s, '[::1]%[1]s']}}}", port), "network: site")
	s := create(a, `{"allow_internet_access":false}`)
	probe := fmt.Sprintf(`for host in localhost 127.0.0.1; do curl -s -o /dev/null -w '%%{http_code} ' --noproxy '' http://$host%s; done`, port)
	s.prints(probe, "403 403 ")
	for rules, want := range map[string]string{
		`{}`: "200 200 ", `{"allow_internet_access":false}`: "403 403 ", `{"allowOut":["a.example"]}`: "200 200 ",
		`{"allowOut":["localhost"],"denyOut":["0.0.0.0/0"]}`: "200 403 ", `{"allowOut":["127.0.0.1/32"],"denyOut":["0.0.0.0/0"]}`: "403 200 ",
	} {
		control(a, 204, "PUT /sandboxes/"+s.SandboxID+"/network", rules)
		if got := s.output(e2bProcess+"Start", e2bCommand(probe, nil)); got != want {
			t.Errorf("%s: got %q, want %q", rules, got, want)
		}
	}
}
