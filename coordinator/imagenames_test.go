package coordinator

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/opencontainers/go-digest"

	"skerry.internal/coordinator/state"
	"skerry.internal/internal/testkit/imagesim"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/proto/problem"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

const taskName = "own.example/task:1"

func imageID(n int) string { return digest.FromString(fmt.Sprint("image", n)).String() }

// nameSite has runners with named stores, and the agent ann.
type nameSite struct {
	*site
	ann    instanceAPI
	images rpc.ImageServiceClient
	trees  sync.Map
	down   map[string]bool
}

func newNameSite(s *site, runners ...string) *nameSite {
	token := s.mustToken(skerryv1.RoleAgent, "ann")
	n := &nameSite{site: s, ann: s.instancesAs(token), images: rpc.NewImageServiceClient(bearer{s.fleet, token}, fleetURL), down: map[string]bool{}}
	for _, name := range runners {
		n.add(n.newHost(name, 0))
	}
	return n
}

func (s *nameSite) newHost(name string, skew time.Duration) *host {
	h := newHost(name, 1000)
	h.names = &namedStore{trees: &s.trees, skew: skew, images: map[string]bool{}, names: map[string]givenName{}}
	return h
}

func (s *nameSite) up() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s.hosts)), func(name string) bool { return s.down[name] })
}

func (s *nameSite) toggle(runner string) {
	s.down[runner] = !s.down[runner]
	if s.down[runner] {
		s.lose(s.hosts[runner])
		return
	}
	s.hosts[runner].start()
	s.awaitRunner(runner)
}

// elect returns when the next leader can direct copies.
func (s *nameSite) elect() {
	s.replaceLeader(s.up()...)
	waittest.For(s.t, "a leader responds", func() error {
		_, err := try(s.t, s.images.ListImages, &skerryv1.ListImagesRequest{})
		return err
	})
}

func (s *nameSite) upload(runner, name string, archive ...string) (*skerryv1.UploadImageResponse, error) {
	stream := s.images.UploadImage(s.t.Context())
	_ = stream.Send(&skerryv1.UploadImageRequest{Runner: runner, Name: name, Data: []byte(strings.Join(archive, " "))}) // CloseAndReceive has the cause
	res, err := stream.CloseAndReceive()
	if err != nil {
		return nil, err
	}
	return res.Msg, nil
}

func (s *nameSite) load(runner, name string, archive ...string) *skerryv1.UploadImageResponse {
	s.t.Helper()
	res, err := s.upload(runner, name, archive...)
	if err != nil {
		s.t.Fatal(err)
	}
	return res
}

// run returns the ID of the image from which an instance starts.
func (s *nameSite) run(runner, name string) (string, error) {
	i, err := s.ann.try(&startRequest{Runner: runner, Spec: &skerryv1.InstanceSpec{Image: name}})
	return i.GetImageId(), err
}

func (s *nameSite) wantRun(runner, name, id string) {
	s.t.Helper()
	if got, err := s.run(runner, name); got != id {
		s.t.Fatalf("%s on %q is %q (%v), want %s", name, runner, got, err, id)
	}
}

func (s *nameSite) wantRefusal(runner, name, reason, text string) {
	s.t.Helper()
	_, err := s.run(runner, name)
	wantProblem(s.t, err, reason, text)
}

func (s *nameSite) record(name string) *raftlogv1.ImageName {
	return s.leader().state.Read().ImageName("ann", name, "")
}

// nameModel is the rule for names: each means the image that the last successful call gave it. A call
// fails only for a name that does not exist, or whose image no connected runner has.
type nameModel struct {
	*nameSite
	random  *rand.Rand
	meaning map[string]string
}

var modelNames = []string{"own.example/a:1", "own.example/b:1", "own.example/c:1"}

func choose[T any](random *rand.Rand, of []T) T { return of[random.IntN(len(of))] }

func (m nameModel) reachable(name string) bool {
	return slices.ContainsFunc(m.up(), func(runner string) bool { return m.hosts[runner].names.lookUp(m.meaning[name]) != "" })
}

func (m nameModel) step() {
	runner, name, other, id := choose(m.random, m.up()), choose(m.random, modelNames), choose(m.random, modelNames), imageID(m.random.IntN(5))
	event := choose(m.random, strings.Fields("build build load tag tag rm rmid outage outage elect evict wait run run run"))
	m.t.Log(event, runner, name, other, id[:12])
	switch event {
	case "build":
		m.load(runner, name, id)
		m.meaning[name] = id
	case "load":
		m.load(runner, "", id, name, other)
		m.meaning[name], m.meaning[other] = id, id
	case "tag":
		works := m.reachable(other)
		if _, err := try(m.t, m.images.TagImage, &skerryv1.TagImageRequest{Image: other, Name: name}); works != (err == nil) {
			m.t.Fatalf("the tag returned %v", err)
		}
		if works {
			m.meaning[name] = m.meaning[other]
		}
	case "rm":
		m.remove(name)
	case "rmid":
		m.remove(id)
	case "outage":
		if victim := choose(m.random, slices.Sorted(maps.Keys(m.hosts))); m.down[victim] || len(m.up()) > 1 {
			m.toggle(victim)
		}
	case "elect":
		m.elect()
	case "evict":
		m.hosts[runner].names.evict()
	case "wait":
		time.Sleep(3 * time.Second) // virtual, and enough for replicas and repairs
	case "run":
		m.checkRun(runner, name)
	}
}

func (m nameModel) remove(ref string) {
	before := len(m.meaning)
	maps.DeleteFunc(m.meaning, func(name, id string) bool { return name == ref || id == ref })
	if _, err := try(m.t, m.images.DeleteImage, &skerryv1.DeleteImageRequest{Image: ref}); err != nil && len(m.meaning) < before {
		m.t.Fatal(err)
	}
}

func (m nameModel) checkRun(runner, name string) {
	switch {
	case m.reachable(name):
		m.wantRun(choose(m.random, []string{runner, ""}), name, m.meaning[name])
	case m.meaning[name] != "":
		m.wantRefusal(runner, name, problem.RunnerUnreachable, "only on runner")
	default:
		m.wantRefusal(runner, name, problem.NotFound, "no image")
	}
}

// check compares the lists with the model, and requires that some runner keeps each image under its name.
func (m nameModel) check() {
	listed := map[string]string{}
	for _, image := range call(m.t, m.images.ListImages, &skerryv1.ListImagesRequest{}).GetImages() {
		for _, name := range image.GetNames() {
			listed[name] += image.GetId()
		}
	}
	for _, name := range modelNames {
		id, want := m.meaning[name], ""
		if m.reachable(name) {
			want = id
		}
		res, found := call(m.t, m.images.ListImages, &skerryv1.ListImagesRequest{Image: name}), ""
		for _, image := range res.GetImages() {
			found += image.GetId()
		}
		if isAway := id != want; listed[name] != want || found != want || isAway != (res.GetUnreachableHolder() != "") {
			m.t.Fatalf("%s is listed on %q, and its lookup returns %v; want %q", name, listed[name], res, want)
		}
		if id != "" && !slices.ContainsFunc(slices.Collect(maps.Values(m.hosts)), func(h *host) bool { return h.names.lookUp(name) == id }) {
			m.t.Fatalf("no runner keeps %s", name)
		}
	}
}

//skerry:test slow norace
func TestImageNamesFollowTheModel(t *testing.T) {
	for seed := range suitetest.Size(4, 100) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			virtual(t, func(t *testing.T) {
				m := nameModel{newNameSite(startSite(t, 1+seed%2*2)), rand.New(rand.NewPCG(uint64(seed), 0)), map[string]string{}}
				for _, n := range m.nodes { // from its next start
					n.cfg.Replication.Policy = []string{skerryv1.ReplicateNone, skerryv1.ReplicateOnCommit}[seed/2%2]
				}
				for i, skew := range []time.Duration{0, time.Hour, -time.Hour} {
					m.add(m.newHost(fmt.Sprint("r", i), skew))
				}
				m.elect()
				for range 80 {
					m.step()
					m.check()
				}
			})
		})
	}
}

func TestANameNeverFallsBackOnAnOlderImage(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newNameSite(startSite(t, 1), "a", "b")
		s.load("a", taskName, imageID(1))
		s.load("b", taskName, imageID(2))
		s.toggle("b")
		s.wantRefusal("a", taskName, problem.RunnerUnreachable, `only on runner "b"`)
		s.elect()
		s.wantRefusal("a", taskName, problem.RunnerUnreachable, `only on runner "b"`)
		s.load("a", "own.example/other:1", imageID(2))
		s.wantRun("a", taskName, imageID(2))

		s.toggle("b")
		s.load("b", taskName, imageID(3))
		time.Sleep(time.Minute) // virtual; the leader's own writes end
		before := s.leader().node.Raft.LastIndex()
		s.wantRun("a", taskName, imageID(3))
		if after := s.leader().node.Raft.LastIndex(); after != before {
			t.Errorf("a start wrote %d entries", after-before)
		}

		s.load("b", taskName, imageID(4))
		s.toggle("b")
		call(t, s.runners.RemoveRunner, &skerryv1.RemoveRunnerRequest{Runner: "b", Force: true})
		s.wantRefusal("a", taskName, problem.NotFound, "was lost")
		call(t, s.images.DeleteImage, &skerryv1.DeleteImageRequest{Image: taskName})
		s.wantRefusal("a", taskName, problem.NotFound, "no image")
	})
}

func TestI11ACopyLeavesANameOnItsCurrentImage(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newNameSite(startSite(t, 1), "b")
		s.add(s.newHost("ahead", time.Hour))
		s.load("ahead", "", imageID(1), taskName, modelNames[0])
		s.load("b", taskName, imageID(2))
		s.wantRun("b", modelNames[0], imageID(1))
		s.hosts["b"].names.evict()
		s.wantRun("b", taskName, imageID(2))
	})
}

func TestAnUploadReportsTheNamesThatItDidNotGive(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newNameSite(startSite(t, 1), "a", "b")
		s.load("a", "", imageID(1), modelNames[0], modelNames[1])
		s.load("b", modelNames[0], imageID(2))
		if got := s.load("a", "", imageID(1), modelNames[1], modelNames[2]).GetEarlierNames(); !slices.Equal(got, modelNames[:1]) {
			t.Errorf("the earlier names are %q", got)
		}
		s.wantRun("a", modelNames[0], imageID(2))
	})
}

func TestTheLatestOfTheRunnersNamesIsImported(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newNameSite(startSite(t, 1))
		var hosts []*host
		for n, name := range []string{"oldest", "older", "newest"} {
			hosts = append(hosts, s.newHost(name, 0))
			hosts[n].names.give(imageID(n), taskName)
			time.Sleep(time.Second) // virtual, so that the next name is later
		}
		hosts[0].names.give(imageID(1))
		imported := func(id string) {
			waittest.Until(t, "the name is imported", func() bool { return s.record(taskName).GetImageId() == id })
		}
		s.add(hosts[1])
		imported(imageID(1))
		s.add(hosts[0])
		s.wantRun("oldest", taskName, imageID(1)) // it gives the name there, later than any other runner has
		s.add(hosts[2])
		s.wantRun("newest", taskName, imageID(2))
		imported(imageID(2))
		s.toggle("newest")
		s.elect()
		s.wantRefusal("oldest", taskName, problem.RunnerUnreachable, `may be only on runner "newest"`)
	})
}

func TestNamesWorkUntilTheLastCoordinatorIsUpgraded(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f, old := startAtVersion5(t)
		f.shared = old.client(true)
		old.command.Store(9)
		waittest.Until(t, "the version of Skerry 0.6", func() bool { return old.state.Read().ActiveVersion() == 9 })
		s := newNameSite(&site{fleet: f, t: t, hosts: map[string]*host{}}, "a", "b")
		deleted := modelNames[0]
		s.load("a", taskName, imageID(1))
		time.Sleep(time.Second) // virtual, so that the next name is later
		s.load("b", "", imageID(2), taskName, deleted)
		s.toggle("b")
		s.wantRefusal("a", taskName, problem.RunnerUnreachable, `only on runner "b"`)
		call(t, s.images.DeleteImage, &skerryv1.DeleteImageRequest{Image: deleted})
		if records := old.state.Read().ImageNames(); len(records) > 0 {
			t.Fatalf("the state has %v", records)
		}

		old.command.Store(state.HighestCommand)
		waittest.Until(t, "the name is imported", func() bool { return s.record(taskName).GetImageId() == imageID(2) })
		s.toggle("b")
		waittest.Until(t, "b drops the deleted name", func() bool { return s.hosts["b"].names.lookUp(deleted) == "" })
		s.wantRun("a", taskName, imageID(2))
		s.wantRefusal("b", deleted, problem.NotFound, "no image")
	})
}

//skerry:test slow norace
func TestADeletedNameIsRememberedUntilNoRunnerHasIt(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newNameSite(startSite(t, 1), "a", "b")
		s.load("b", taskName, imageID(1))
		s.toggle("b")
		call(t, s.images.DeleteImage, &skerryv1.DeleteImageRequest{Image: taskName})
		s.leader().ahead.Store(int64(2 * time.Hour))
		time.Sleep(3 * time.Minute) // virtual; the leader looks once a minute
		if s.record(taskName) == nil {
			t.Fatal("the deletion was forgotten")
		}
		s.toggle("b")
		time.Sleep(3 * time.Minute) // virtual; the leader looks again
		if left := s.hosts["b"].names.lookUp(imageID(1)); left != "" || s.record(taskName) != nil {
			t.Errorf("b has %q, and the state %v", left, s.record(taskName))
		}
	})
}

//skerry:test slow norace
func TestI10AFamilyHasALimitOfImageNames(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s := newNameSite(startSite(t, 1), "a")
		s.load("a", taskName, imageID(1))
		many := &raftlogv1.ChangeImageNames{}
		for n := range 100_000 - 1 {
			many.Given = append(many.Given, &raftlogv1.ImageName{Agent: "ann", Name: fmt.Sprint("own.example/n:", n), ImageId: imageID(2)})
		}
		if _, err := s.leader().node.Apply(t.Context(), &raftlogv1.Command{Op: &raftlogv1.Command_ChangeImageNames{ChangeImageNames: many}}); err != nil {
			t.Fatal(err)
		}
		_, err := s.upload("a", modelNames[0], imageID(1))
		wantProblem(t, err, problem.LimitExceeded, "100000 image names")
		s.load("a", taskName, imageID(3))
		call(t, s.images.DeleteImage, &skerryv1.DeleteImageRequest{Image: taskName})
		s.load("a", modelNames[0], imageID(1))
	})
}

func TestATagThatWasPulledAgainNeverMeansItsOlderImage(t *testing.T) {
	virtual(t, func(t *testing.T) {
		s, world := newNameSite(startSite(t, 1)), &imagesim.World{}
		const tag = "registry.example/task:latest"
		old := world.Add("", tag+"-old")
		old.Names[0].Text, old.Names[0].Normalized = tag, tag
		time.Sleep(time.Second) // virtual, so that the next name is later
		world.Add("", tag)
		for _, name := range []string{"a", "b", "c"} {
			h := newHost(name, 10)
			h.images = world.Store(name, "", true)
			if name == "a" {
				h.images.Put(old.Id)
			}
			s.add(h)
		}
		call(t, s.images.PullImage, &skerryv1.PullImageRequest{Reference: tag, Runner: "b"})
		s.toggle("b")
		s.elect()
		if _, err := s.run("a", tag); err != nil || !s.hosts["a"].images.Has(tag) {
			t.Errorf("a has not pulled the tag again: %v", err)
		}
	})
}
