package coordinator

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/coordinatortest"
	"skerry.internal/internal/testkit/imagesim"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

var baseLayer = imagesim.Layer("base", 500<<20)

func taskImage(n int) string { return fmt.Sprint("registry.example/task:", n) }

// supplySite has 100 task images on one base, and records their transfers.
type supplySite struct {
	*cluster
	imagesim.World
	secret   string
	listings atomic.Int32

	mu        sync.Mutex
	transfers []imagesim.Transfer
}

// newSupplySite calls during, which may be nil, in each transfer.
func newSupplySite(k *cluster, during func(context.Context, imagesim.Transfer) error) *supplySite {
	s := &supplySite{cluster: k, secret: k.token("agent", "ann")}
	for n := range 100 {
		s.Add("", taskImage(n), baseLayer, imagesim.Layer(taskImage(n), 1<<20))
	}
	s.OnTransfer = func(ctx context.Context, t imagesim.Transfer) error {
		s.mu.Lock()
		s.transfers = append(s.transfers, t)
		s.mu.Unlock()
		if during == nil {
			return nil
		}
		return during(ctx, t)
	}
	waittest.Until(k.t, "the leader can sign grants", func() bool { return len(k.state.Read().GrantKeys()) > 0 })
	return s
}

// sent counts the transfers of something by their source. The registry's is "".
func (s *supplySite) sent(what string) map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	counts := map[string]int{}
	for _, t := range s.transfers {
		if t.What == what {
			counts[t.From]++
		}
	}
	return counts
}

func (s *supplySite) wantSent(what string, want map[string]int) {
	s.t.Helper()
	if got := s.sent(what); !maps.Equal(got, want) {
		s.t.Errorf("%s came from %v, want %v", what, got, want)
	}
}

func (s *supplySite) join(name string, pulls bool, images ...string) *imagesim.Store {
	store := s.Store(name, name+".invalid:1", pulls)
	for _, image := range images {
		store.Put(image)
	}
	s.serve(instanceRunner(name, 100), store)
	return store
}

func (s *supplySite) serve(r *coordinatortest.Runner, store *imagesim.Store) {
	name := r.Info.GetName()
	token := s.token(skerryv1.RoleRunner, name)
	cfg := link.RunConfig{Dial: dial, Endpoints: []string{s.url}, Token: func() (string, error) { return token, nil }, Name: name}
	handler := store.Handler(r.Handler(s.t.Context()))
	counting := http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if req.URL.Path == rpc.ImageControlServiceListStoredImagesProcedure {
			s.listings.Add(1)
		}
		handler.ServeHTTP(w, req)
	})
	var running sync.WaitGroup
	ctx := s.t.Context()
	running.Go(func() { _ = link.Run(ctx, cfg, counting, slog.New(slog.DiscardHandler)) })
	s.t.Cleanup(running.Wait)
	waittest.Until(s.t, name+" is up", func() bool { return s.links.Get(name) != nil })
}

func (s *supplySite) startFrom(image, runner string) (on string, err error) {
	i, err := s.instancesAs(s.secret).try(&startRequest{Runner: runner, Spec: &skerryv1.InstanceSpec{Image: image}})
	return i.GetRunner(), err
}

func (s *supplySite) pull(req *skerryv1.PullImageRequest) (*connect.Response[skerryv1.PullImageResponse], error) {
	return rpc.NewImageServiceClient(bearer{s.h2, s.secret}, s.url).PullImage(s.t.Context(), connect.NewRequest(req))
}

// use runs work that needs an image in the background.
func (s *supplySite) use(work *sync.WaitGroup, store *imagesim.Store, image string) {
	t := s.t
	work.Go(func() {
		if !store.Use(t.Context(), "ann", image) {
			t.Errorf("%s was not supplied", image)
		}
	})
}

func passGate(ctx context.Context, gate <-chan struct{}) error {
	select {
	case <-gate:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestSupplyDownloadsEachLayerAndManifestOnce(t *testing.T) {
	virtual(t, func(t *testing.T) {
		gate := make(chan struct{})
		s := newSupplySite(start(t), func(ctx context.Context, x imagesim.Transfer) error {
			if x.What != baseLayer.Digest {
				return nil
			}
			return passGate(ctx, gate)
		})
		var stores []*imagesim.Store
		for n := range 6 {
			stores = append(stores, s.join(fmt.Sprint("r", n), true))
		}
		var work sync.WaitGroup
		for n, store := range stores {
			s.use(&work, store, taskImage(n%3))
		}
		for n := range 3 {
			waittest.Until(s.t, "the other layers arrive while the base is downloaded", func() bool { return len(s.sent(imagesim.Layer(taskImage(n), 0).Digest)) == 2 })
		}
		if _, err := s.startFrom(taskImage(0), "r0"); err != nil { // it does not wait
			t.Error(err)
		}
		close(gate)
		work.Wait()
		for _, what := range []string{baseLayer.Digest, taskImage(0), taskImage(1), taskImage(2)} {
			if n := s.sent(what)[""]; n != 1 {
				t.Errorf("the registry sent %s %d times", what, n)
			}
		}
	})
}

// Each runner needs another image, which only the source has. The source finishes one copy of the base,
// and keeps the others waiting until the receivers have served everybody else.
//
//skerry:test slow
func TestSupplyOfAHundredRunnersSparesTheSource(t *testing.T) {
	virtual(t, func(t *testing.T) {
		first, rest := make(chan struct{}), make(chan struct{})
		var fromSource, done atomic.Int32
		s := newSupplySite(start(t), func(ctx context.Context, x imagesim.Transfer) error {
			switch {
			case x.From != "source" || x.What != baseLayer.Digest:
				return nil
			case fromSource.Add(1) == 1:
				return passGate(ctx, first)
			}
			return passGate(ctx, rest)
		})
		s.join("source", true)
		var work sync.WaitGroup
		for n := range 100 {
			name := fmt.Sprint("r", n)
			store := s.Store(name, []string{"", name + ".invalid:1"}[n%2], false)
			s.serve(instanceRunner(name, 1), store)
			work.Go(func() {
				defer done.Add(1)
				if _, err := s.startFrom(taskImage(n), name); err != nil || !store.Has(taskImage(n)) {
					t.Errorf("%s lacks its image: %v", name, err)
				}
			})
		}
		waittest.Until(s.t, "the source is busy", func() bool { return fromSource.Load() >= 4 })
		close(first)
		waittest.Until(s.t, "all but the source's receivers are done", func() bool { return done.Load() >= 96 })
		if n := fromSource.Load(); n > 5 {
			t.Errorf("the source began %d copies", n)
		}
		close(rest)
		work.Wait()
		if sent := s.sent(baseLayer.Digest); sent[""] != 1 {
			t.Errorf("the base came from %v", sent)
		}
	})
}

func TestSupplyFallsBackOnOtherSourcesAndTheRegistry(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newSupplySite(start(t), func(ctx context.Context, x imagesim.Transfer) error {
			switch x.From {
			case "broken":
				return errors.New("the peer is unreachable")
			case "frozen":
				return passGate(ctx, nil)
			}
			return nil
		})
		s.join("broken", false, taskImage(0))
		s.join("frozen", false, taskImage(0))
		var work sync.WaitGroup
		s.use(&work, s.join("a", true), taskImage(1))
		waittest.Until(s.t, "a copy hangs", func() bool { return s.sent(baseLayer.Digest)["frozen"] == 1 })
		s.links.Get("frozen").Conn.Close()
		work.Wait()
		s.wantSent(baseLayer.Digest, map[string]int{"broken": 1, "frozen": 1, "": 1})
	})
}

func TestSupplyNeverOffersAnAgentsLayer(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newSupplySite(start(t), nil)
		s.join("a", true, s.Add("bob", "own.example/secret:1", baseLayer).Id)
		s.join("b", true)
		must[skerryv1.PullImageResponse](t)(s.pull(&skerryv1.PullImageRequest{Reference: taskImage(0), Runner: "b"}))
		s.wantSent(baseLayer.Digest, map[string]int{"": 1})
	})
}

func TestSupplyUsesNoRegistryOutsideATokensScope(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newSupplySite(start(t), nil)
		s.join("puller", true)
		s.join("a", false)
		s.join("b", false)
		for n, scope := range [][]string{{"a", "b"}, {"a", "puller"}} {
			var err error
			if s.secret, _, err = s.CreateToken(t.Context(), &skerryv1.CreateTokenRequest{Subject: "ann", Runners: scope}); err != nil {
				t.Fatal(err)
			}
			s.pull(&skerryv1.PullImageRequest{Reference: taskImage(0), Runner: "a", IfMissing: true})
			s.startFrom(taskImage(0), "")
			if got := s.sent(taskImage(0))[""]; got != n {
				t.Errorf("%d requests for a token with %v", got, scope)
			}
		}
	})
}

func TestSupplyWithIfMissingResolvesOnce(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newSupplySite(start(t), nil)
		s.join("a", true)
		s.join("b", true)
		s.join("c", false)
		var stored []bool
		for _, runner := range []string{"b", "b", "", "a", "c", "c"} {
			res := must[skerryv1.PullImageResponse](t)(s.pull(&skerryv1.PullImageRequest{Reference: taskImage(0), Runner: runner, IfMissing: true}))
			stored = append(stored, res.GetAlreadyStored())
		}
		if want := []bool{false, true, true, false, false, true}; !slices.Equal(stored, want) {
			t.Errorf("already stored: %v, want %v", stored, want)
		}
		s.wantSent(taskImage(0), map[string]int{"": 1})
		must[skerryv1.PullImageResponse](t)(s.pull(&skerryv1.PullImageRequest{Reference: taskImage(0)}))
		s.wantSent(taskImage(0), map[string]int{"": 2})
		_, err := s.pull(&skerryv1.PullImageRequest{Reference: taskImage(0), Pool: "cpu"})
		wantProblem(t, err, problem.NotFound, "use a name from skerry pool status")
		_, err = s.pull(&skerryv1.PullImageRequest{Reference: taskImage(0), Pool: "cpu", Runner: "a"})
		wantProblem(t, err, problem.InvalidArgument, "only one")
	})
}

func TestSupplyGuidesPlacementInALargeCluster(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newSupplySite(start(t), nil)
		for n := range 40 {
			s.join(fmt.Sprint("r", n), true)
		}
		rare := instanceRunner("rare", 5)
		rare.Info.Labels = map[string]string{"zone": "b"}
		s.serve(rare, s.Store("rare", "", true))
		warm := s.join("warm", true, taskImage(0))
		var on []string
		for _, n := range []int{1, 2, 3, 4, 5, 6, 0} {
			runner, err := s.startFrom(taskImage(n), "")
			if err != nil {
				t.Fatal(err)
			}
			on = append(on, runner)
		}
		if on[0] != "warm" && on[1] != "warm" || !slices.ContainsFunc(on, func(r string) bool { return r != "warm" }) || on[6] != "warm" || s.listings.Load() > 0 {
			t.Errorf("placed on %v, with %d listings", on, s.listings.Load())
		}
		warm.Use(t.Context(), "ann", taskImage(6))
		s.wantSent(taskImage(6), map[string]int{"": 1})
		for range 3 {
			if got := s.instancesAs(s.secret).start(&startRequest{RunnerSelector: []string{"zone=b"}}).GetRunner(); got != "rare" {
				t.Errorf("placed on %s", got)
			}
		}
	})
}

func TestSupplyAvoidsARunnerWithoutLayerTrees(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newSupplySite(start(t), nil)
		old := instanceRunner("a", 50)
		old.APILevel = 4
		s.run(old)
		s.join("b", true, taskImage(0))
		for n := range 2 {
			if on, err := s.startFrom(taskImage(n), ""); on != "b" {
				t.Errorf("placed on %q: %v", on, err)
			}
			_, err := s.startFrom(taskImage(n), "a")
			wantProblem(t, err, problem.Unsupported, "upgrade this one")
		}
	})
}
