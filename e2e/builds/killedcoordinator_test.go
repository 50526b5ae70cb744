package builds

import (
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/e2e/internal/e2btest"
	"skerry.internal/internal/testkit/waittest"
)

//skerry:test needs=docker exempt=restarted: it kills the coordinator itself, while its proxy holds the calls
func TestStartsOutlastAKilledCoordinatorBesideADeadRunner(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "dead", "other")
	user := userOf(t, a, "other")
	user.Shell("skerry instance start --runner dead")
	a.Crash("dead")
	down := time.Now()
	waittest.Until(t, "the runner has been down for longer than a repetition takes", func() bool { return time.Since(down) > 8*time.Second })

	// The proxy holds each client's first start, and then breaks its connection.
	const clients = 4
	var starts atomic.Int32
	restarted, next := make(chan struct{}), proxyTo(a)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) == "StartInstance" && starts.Add(1) <= clients {
			select {
			case <-restarted:
			case <-t.Context().Done():
			}
			panic(http.ErrAbortHandler)
		}
		next.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	env := []string{"SKERRY_ENDPOINT=" + server.URL, "SKERRY_TOKEN=" + user.Token}
	l := dockertest.Listen(t, env)
	sandboxes := &e2btest.Harness{URL: e2btest.Start(t, devtest.BinDir, env...).URL, Key: user.Token}
	devtest.WriteFile(t, l.Dir+"/Dockerfile", "FROM busybox:1\nRUN true\n")

	var said devtest.Output
	results := make(chan error, clients)
	for _, line := range []string{"docker run -d busybox:1 sleep 1000", "skerry instance start", "skerry image build ."} {
		client := l.Command(t.Context(), strings.Fields(line)...)
		client.Stderr = &said
		go func() { results <- client.Run() }()
	}
	go func() { results <- sandboxes.Call("POST /sandboxes", "{}", nil) }()
	waittest.Until(t, "all starts are in flight", func() bool { return starts.Load() == clients })
	a.Head.Kill()
	a.Head.Start()
	waittest.Until(t, "the coordinator has the runner again", func() bool {
		return l.Shell("skerry image list 2>&1 | grep busybox || true") != ""
	})
	close(restarted)

	for range clients {
		if err := waittest.Receive(t, "a start", results); err != nil {
			t.Errorf("%v\n%s", err, said.String())
		}
	}
	l.Expect("echo running $(skerry instance list 2>/dev/null | grep -c running)", "running 3\n")
}
