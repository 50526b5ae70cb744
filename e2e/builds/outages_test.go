package builds

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/e2e/internal/e2btest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
)

func proxyTo(a *devtest.Apart) http.Handler {
	return httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(a.Ready.Endpoint, "http://")})
}

// lossyProxy replaces the response to every second call of some methods with an error, after the call has taken effect.
type lossyProxy struct {
	next http.Handler
	// failures is keyed by the name of the method.
	failures map[string]error

	mu    sync.Mutex
	calls map[string]int
}

func (p *lossyProxy) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	method := path.Base(r.URL.Path)
	if p.failures[method] == nil || p.count(method)%2 == 0 {
		p.next.ServeHTTP(w, r)
		return
	}
	p.next.ServeHTTP(httptest.NewRecorder(), r)
	_ = connect.NewErrorWriter().Write(w, r, problem.Connect(p.failures[method])) // the client may have left
}

func (p *lossyProxy) count(method string) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls[method]++
	return p.calls[method]
}

// lossyEndpoint gives each call of a build the error that a restart gives it. Each method must be called before the test ends.
func lossyEndpoint(t *testing.T, a *devtest.Apart) string {
	return lossyEndpointOf(t, a, "ListInstanceFiles", "WriteInstanceFile", "ChangeInstanceFile", "SnapshotInstance")
}

// lossyEndpointOf refuses TagImage and DeleteInstance, and loses the responses of some further methods.
func lossyEndpointOf(t *testing.T, a *devtest.Apart, methods ...string) string {
	broken := problem.New(connect.CodeUnknown, problem.OutcomeUnknown, "", "the link broke during the call")
	noRunner := problem.New(connect.CodeUnavailable, problem.NoRunner, "", "no runner that stores images is connected").Retry()
	refused := problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "", "the runner is not connected")
	proxy := &lossyProxy{next: proxyTo(a), calls: map[string]int{}, failures: map[string]error{"TagImage": noRunner, "DeleteInstance": refused}}
	for _, method := range methods {
		proxy.failures[method] = broken
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(func() {
		server.Close()
		for method := range proxy.failures {
			if proxy.count(method) == 1 {
				t.Errorf("%s was never called", method)
			}
		}
	})
	return server.URL
}

// writeFileSteps writes a context whose build makes each kind of file call.
func writeFileSteps(t *testing.T, dir string) {
	devtest.WriteFile(t, dir+"/input", "given\n")
	devtest.WriteFile(t, dir+"/Dockerfile", `FROM busybox:1
COPY input /copied
RUN --mount=type=cache,target=/c --mount=type=bind,source=input,target=/copied echo ran >>/c/log; cat /c/log /copied >/result
`)
}

func TestBuildsOutlastARestart(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	user := userOf(t, a, "one")
	writeFileSteps(t, user.Dir)
	user.Shell("SKERRY_ENDPOINT=" + lossyEndpoint(t, a) + " skerry image build -t built .")
	if got := user.Shell("skerry run --image built -- cat /result /copied"); strings.TrimSpace(got) != "ran\ngiven\ngiven" {
		t.Errorf("the image has %q", got)
	}
}

func TestE2BTemplateBuildsOutlastARestart(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	user := userOf(t, a, "one")
	user.Shell("skerry image load --name box " + imagetest.Bash(t).ArchiveFile(t, ""))
	endpoint := lossyEndpointOf(t, a, "ListInstanceFiles", "WriteInstanceFile", "SnapshotInstance", "StartInstance", "RunCommand",
		"ListImages", "UploadImage", "CreateBuild", "UpdateBuild", "GetBuild")
	sdk := &e2btest.Harness{URL: e2btest.Start(t, devtest.BinDir, "SKERRY_ENDPOINT="+endpoint, "SKERRY_TOKEN="+user.Token).URL, Key: user.Token}
	call := func(route, body string, out any) {
		t.Helper()
		if err := sdk.Call(route, body, out); err != nil {
			t.Fatal(route, err)
		}
	}
	var build struct {
		BuildID, URL, Status string
		Reason               struct{ Message string }
	}
	call("POST /v3/templates", `{"name": "built", "tags": ["one", "two"]}`, &build)
	route := "/templates/built/builds/" + build.BuildID
	call("GET /templates/built/files/f1", "", &build)
	call("PUT "+strings.TrimPrefix(build.URL, sdk.URL), string(imagetest.Tar(t, imagetest.Text("input", 0o644, "given\n"))), nil)
	call("POST /v2"+route, `{"fromImage": "box", "steps": [{"type": "COPY", "args": ["input", "/copied"], "filesHash": "f1"},
		{"type": "WORKDIR", "args": ["/made"]}, {"type": "RUN", "args": ["echo ran >>/result", "root"]}]}`, nil)
	waittest.Until(t, "the build ends", func() bool {
		call("GET "+route+"/status", "", &build)
		return build.Status != "building"
	})
	if build.Status != "ready" {
		t.Fatalf("the build is %s: %s", build.Status, build.Reason.Message)
	}
	user.Expect(`for tag in one two; do skerry run --image e2b/built:$tag -- cat /result /copied; done; echo left $(skerry instance list | grep -c ^in_)`,
		"ran\ngiven\nran\ngiven\nleft 0\n")
}

//skerry:test needs=docker
func TestDockerBuildsAndCommitsOutlastARestart(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	user := userOf(t, a, "one")
	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + lossyEndpoint(t, a), "SKERRY_TOKEN=" + user.Token})
	writeFileSteps(t, l.Dir)
	l.Expect(`docker build -t built . >log 2>&1 || cat log; echo "warnings $(grep -c 'stays until\|until it is deleted' log)"
		docker create --name box built true >/dev/null; docker commit box committed >/dev/null
		docker run committed cat /result /copied`, "warnings 0\nran\ngiven\ngiven\n")
}

//skerry:test needs=docker exempt=restarted: it restarts a runner itself, while its proxy holds a call
func TestADockerBuildWaitsForTheRunnerOfItsStep(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one", "two")
	user, next := userOf(t, a, "one"), proxyTo(a)
	// The proxy holds the call that names the step's image until that image's runner is down.
	var tags, laterCalls atomic.Int32
	crashed := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		method := path.Base(r.URL.Path)
		if method == "TagImage" && tags.Add(1) == 1 {
			<-crashed
		}
		next.ServeHTTP(w, r)
		if method == "ListImages" && tags.Load() > 0 {
			laterCalls.Add(1)
		}
	}))
	t.Cleanup(server.Close)
	release := sync.OnceFunc(func() { close(crashed) })
	defer release()

	l := dockertest.Listen(t, []string{"SKERRY_ENDPOINT=" + server.URL, "SKERRY_TOKEN=" + user.Token}, "--runner", "one")
	devtest.WriteFile(t, l.Dir+"/Dockerfile", "FROM busybox:1\nCOPY Dockerfile /\n")
	l.Shell(`(docker build . >log 2>&1 && echo built >result || cp log result) >/dev/null 2>&1 &`)
	ended := func() bool { return l.Shell(`test ! -s result || echo ended`) != "" }
	waittest.Until(t, "the step has ended", func() bool { return tags.Load() > 0 })
	a.Crash("one")
	release()
	waittest.Until(t, "the build waits or ends", func() bool { return laterCalls.Load() > 1 || ended() })
	a.Nodes["one"].Start()
	waittest.Until(t, "the build ends", ended)
	l.Expect("cat result", "built\n")
}
