package coordinator

import (
	"fmt"
	"testing"
	"testing/synctest"

	"skerry.internal/coordinator/coordinatortest"
	"skerry.internal/internal/testkit/imagesim"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	bothImage = "registry.example/both:1"
	x86Image  = "registry.example/x86:1"
)

func newVariantSite(t *testing.T) *supplySite {
	s := newSupplySite(start(t), nil)
	s.AddVariants(bothImage, "amd64", "arm64")
	s.AddVariants(x86Image, "amd64")
	return s
}

// joinAs adds a runner of an architecture, which emulates the further ones.
func (s *supplySite) joinAs(r *coordinatortest.Runner, pulls bool, runs ...string) *imagesim.Store {
	name := r.Info.GetName()
	store := s.Store(name, name+".invalid:1", pulls)
	store.SetArchitecture(runs[0])
	r.Instances.Summary.Architecture, r.Instances.Summary.Emulates = runs[0], runs[1:]
	s.serve(r, store)
	return store
}

func (s *supplySite) wantStart(image, runner string) {
	s.t.Helper()
	if on, err := s.startFrom(image, ""); on != runner {
		s.t.Fatalf("%s started on %q, want %q: %v", image, on, runner, err)
	}
}

func TestAStartWaitsForAFullNativeRunnerInsteadOfEmulating(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newVariantSite(t)
		s.joinAs(instanceRunner("a-plain", 9), true, "arm64")
		s.joinAs(instanceRunner("b-emulating", 9), true, "arm64", "amd64")
		s.wantStart(x86Image, "b-emulating")
		s.joinAs(instanceRunner("c-native", 1), true, "amd64")
		s.wantStart(x86Image, "c-native")
		s.wantStart(x86Image, "")
		if on, err := s.startFrom(x86Image, "b-emulating"); err != nil {
			t.Errorf("on the named runner: %q, %v", on, err)
		}

		waiting := make(chan string)
		go func() {
			on, _ := s.startFrom(x86Image, "")
			waiting <- on
		}()
		synctest.Wait()
		s.joinAs(instanceRunner("d-emulating", 9), true, "arm64", "amd64", "riscv64") // a new kind is offered to the queue
		synctest.Wait()
		ann := s.instancesAs(s.secret)
		ann.stop(ann.list(&skerryv1.ListInstancesRequest{Runner: "c-native"}).Instances[0].Id)
		if on := <-waiting; on != "c-native" {
			t.Errorf("the waiting start ran on %q", on)
		}
	})
}

func TestASampleOfEmulatingRunnersDoesNotHideTheNativeOne(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newVariantSite(t)
		for n := range 40 {
			s.joinAs(instanceRunner(fmt.Sprint("arm", n), 9), true, "arm64", "amd64").Put(imagesim.Variant(x86Image, "amd64"))
		}
		s.joinAs(instanceRunner("native", 9), true, "amd64")
		for range 5 {
			s.wantStart(x86Image, "native")
		}
	})
}

func TestAStorageRunnerPullsForAnotherArchitecture(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s, login := newVariantSite(t), instanceRunner("login", 0)
		login.Info.StorageOnly = true
		s.joinAs(login, true, "amd64")
		node := s.joinAs(instanceRunner("node", 9), false, "arm64", "amd64")
		wantPull := func(asked, architecture string) {
			res, err := s.pull(&skerryv1.PullImageRequest{Reference: bothImage, Platform: asked})
			if err != nil || res.Msg.Image.Architecture != architecture {
				t.Fatalf("a pull for %q: %v, %v", asked, res, err)
			}
		}
		wantPull("linux/amd64", "amd64")
		s.wantStart(bothImage, "node")
		s.wantStart(x86Image, "node")
		has := func(image, architecture string) bool { return node.Has(imagesim.Variant(image, architecture)) }
		if !has(bothImage, "arm64") || has(bothImage, "amd64") || !has(x86Image, "amd64") {
			t.Error("the node has the wrong variants")
		}
		wantPull("", "arm64")
		s.instancesAs(s.secret).start(&startRequest{Spec: &skerryv1.InstanceSpec{Image: bothImage, Platform: "linux/amd64"}})
		if !has(bothImage, "amd64") {
			t.Error("the node lacks the variant that was asked for")
		}
	})
}
