package instances

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path"
	"strings"
	"sync"
	"testing"

	"connectrpc.com/connect"
	"github.com/opencontainers/go-digest"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// countingRegistry counts the requests for each tag and digest, and holds one blob back until open is closed.
type countingRegistry struct {
	next http.Handler
	held string
	open chan struct{}

	mu       sync.Mutex
	requests map[string]int
}

func (c *countingRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := path.Base(r.URL.Path)
	c.mu.Lock()
	c.requests[name]++
	c.mu.Unlock()
	if name == c.held {
		select {
		case <-c.open:
		case <-r.Context().Done():
		}
	}
	c.next.ServeHTTP(w, r)
}

func (c *countingRegistry) count(name string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.requests[name]
}

//skerry:test exempt=restarted: it counts the requests of pulls that run between its calls
//skerry:test exempt=cold: it inspects which runners pull which layers
func TestAClusterDownloadsEachLayerOnce(t *testing.T) {
	t.Parallel()
	registry, base := imagetest.StartRegistry(t, false), imagetest.Bash(t)
	counter := &countingRegistry{next: httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: registry.Host}),
		held: digest.FromBytes(base.Layers[0]).String(), open: make(chan struct{}), requests: map[string]int{}}
	server := httptest.NewServer(counter)
	t.Cleanup(server.Close)
	front, top := imagetest.Registry{Host: server.Listener.Addr().String()}, map[string]string{}
	for _, tag := range []string{"a", "b", "pulled"} {
		image := base.With(t, imagetest.Text("task", 0o644, tag))
		registry.Push(t, "task:"+tag, image)
		top[tag] = digest.FromBytes(image.Layers[len(image.Layers)-1]).String()
	}
	a := devtest.NewApartWith(t, "", front.Config(), "a", "b")
	ann, repository := imageOwner(a, "ann"), front.Host+"/task:"
	start := func(runner, tag string) string {
		res, err := ann.Instances.StartInstance(t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{Runner: runner, WaitMs: new(uint32), Spec: &skerryv1.InstanceSpec{Image: repository + tag}}))
		ann.Check(err)
		return res.Msg.Instance.Id
	}
	await := func(id string) *skerryv1.Instance {
		res, err := ann.Instances.GetInstance(t.Context(), connect.NewRequest(&skerryv1.GetInstanceRequest{InstanceId: id, WaitMs: new(uint32(30000))}))
		ann.Check(err)
		return res.Msg.Instance
	}

	started := map[string]string{"a": start("a", "a"), "b": start("b", "b")}
	a.Eventually("both runners pull", func() bool { return counter.count(top["a"]) > 0 && counter.count(top["b"]) > 0 })
	close(counter.open)
	for tag, id := range started {
		ann.Want(&skerryv1.RunOptions{Instance: ann.Running(await(id))}, "cat /task", tag)
	}
	_, err := ann.Images.PullImage(t.Context(), connect.NewRequest(&skerryv1.PullImageRequest{Reference: repository + "pulled", Runner: "a"}))
	ann.Check(err)
	ann.Want(&skerryv1.RunOptions{Runner: "b", Image: repository + "pulled"}, "cat /task", "pulled")
	if i := await(start("a", "absent")); i.State != skerryv1.InstanceFailed || !strings.Contains(i.Detail, "does not have the image") {
		t.Errorf("an instance of an absent image: %v", i)
	}
	for _, name := range []string{counter.held, "a", "b", "pulled", "absent", top["a"], top["b"], top["pulled"]} {
		if n := counter.count(name); n != 1 {
			t.Errorf("%s was requested %d times", name, n)
		}
	}
}
