//go:build campaign

package slurm

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var (
	seed       = flag.Uint64("seed", 1, "chooses the order, times and victims of the campaign's faults")
	onlyFaults = flag.String("faults", "", "run only the faults that match this regular expression")
)

const (
	// perLane is each of the four harnesses' part of a round.
	perLane = 25
	// hangsAfter is longer than any fault.
	hangsAfter = 6 * time.Minute
)

type campaign struct {
	*site
	random   *rand.Rand
	registry *imagetest.FaultyRegistry
	image    imagetest.Image
	runners  []*permanent
	lanes    []*lane
	results  chan episode
	episodes map[string]episode
	// lentTag names the latest image that is loaded on demand.
	lentTag string
}

// lane is one harness under its wrapper.
type lane struct {
	name, noun string
	cmd        *exec.Cmd
	input      io.WriteCloser
	stderr     devtest.Output
}

type episode struct {
	Name, Wrong, Error string
	Ended              int64
	// Code is the exit code that the episode's script was given.
	Code  int
	round *round
}

// round has one fault, which began at a time and concerned one runner.
type round struct {
	fault
	began  time.Time
	victim string
}

func TestCampaign(t *testing.T) {
	c := newCampaign(t)
	selected := regexp.MustCompile(*onlyFaults)
	plan := slices.DeleteFunc(append(c.faults(), c.loanFaults()...), func(f fault) bool { return !selected.MatchString(f.name) })
	c.random.Shuffle(len(plan), func(i, j int) { plan[i], plan[j] = plan[j], plan[i] })
	for n, f := range plan {
		c.play(n, &round{fault: f})
	}
	hits := 0
	for _, l := range c.lanes {
		hits += c.checkSummary(l, len(plan)*perLane)
	}
	t.Logf("seed %d: %d episodes; %d were hit", *seed, len(c.episodes), hits)
	if *onlyFaults == "" && (len(c.episodes) != 2400 || hits == 0) {
		t.Error("want 2400 episodes, and some that were hit")
	}
	c.checkLeaks()
}

func newCampaign(t *testing.T) *campaign {
	c := &campaign{site: newSite(t, "ProctrackType=proctrack/linuxproc"), random: rand.New(rand.NewPCG(*seed, 0)),
		registry: imagetest.StartFaultyRegistry(t), image: imagetest.Bash(t), results: make(chan episode, 4*perLane), episodes: map[string]episode{}}
	c.root("mkdir /run/fuse; mount -t tmpfs none /run/fuse; mknod -m 666 /run/fuse/node c 10 229; mount --bind /run/fuse/node /dev/fuse") // in the tests' own namespace
	c.killStore()
	c.write(c.home+"/images.yaml", strings.Replace(c.registry.Config(), "{", "{on_demand_min_bytes: 32M, background_copy: true, ", 1))
	c.run("cat images.yaml >>store.yaml")
	c.startStore()
	c.write(c.home+"/pilot.yaml", "{}")
	c.configure("cpus: 2, memory: 2G, max: 2, time_limit: 240, handover: 2m, idle_timeout: 1h")
	c.provision()
	for n := range 3 {
		c.addRunner(fmt.Sprint("r", n))
	}
	script, err := os.ReadFile("testdata/episodes.py")
	c.check(err)
	c.write(c.home+"/episodes.py", string(script))
	for place, flags := range map[string]string{"any": "", "pool": "--runner work"} {
		c.addLane("docker-"+place, "containers", "docker --binds copy --fail-on-fault "+flags+" -- "+dockertest.Python+" episodes.py docker")
		c.addLane("e2b-"+place, "sandboxes", "e2b --fail-on-fault "+flags+" -- /opt/skerry-tools/e2b/bin/python episodes.py e2b")
	}
	return c
}

func (c *campaign) addLane(name, noun, command string) {
	l := &lane{name: name, noun: noun, cmd: c.command("E2B_DOMAIN=localhost TMPDIR=$HOME XDG_RUNTIME_DIR=$HOME exec ann " + command + " " + name)}
	output, err := l.cmd.StdoutPipe()
	c.check(err)
	l.input, err = l.cmd.StdinPipe()
	c.check(err)
	l.cmd.Stderr, l.cmd.WaitDelay = &l.stderr, time.Second
	c.check(l.cmd.Start())
	c.t.Cleanup(func() {
		_ = l.cmd.Process.Kill()
		if c.t.Failed() {
			c.t.Logf("%s:\n%s", name, l.stderr.String())
		}
	})
	go func() {
		for lines := json.NewDecoder(output); ; {
			var e episode
			if lines.Decode(&e) != nil {
				return
			}
			c.results <- e
		}
	}()
	c.lanes = append(c.lanes, l)
}

// play runs a round's episodes with a new image, and causes its fault after a random number of them.
func (c *campaign) play(n int, r *round) {
	began, spoiled := time.Now(), 0
	tag, content := fmt.Sprint("task:", n), c.image.With(c.t, imagetest.Text("data/answer", 0o644, fmt.Sprint("expected ", n)))
	if r.lent {
		content = content.With(c.t, partFiles(tag)...)
	}
	image := c.registry.Push(c.t, tag, content)
	if r.lent {
		defer c.lend(tag)()
	}
	before, delay := 5+c.random.IntN(25), time.Duration(c.random.IntN(1000))*time.Millisecond
	if r.prepare != nil {
		r.prepare()
		before = 0
	}
	for _, l := range c.lanes {
		for i := range perLane {
			_, err := fmt.Fprintln(l.input, n*perLane+i, image)
			c.check(err)
		}
	}
	for done := range perLane * len(c.lanes) {
		if done == before {
			time.Sleep(delay)
			r.began = time.Now()
			r.victim = r.cause()
		}
		select {
		case e := <-c.results:
			e.round = r
			c.episodes[e.Name] = e
			if e.Wrong+e.Error != "" {
				spoiled++
			}
		case <-time.After(hangsAfter):
			c.t.Fatalf("%s: episodes hang after %d:\n%s", r.name, done, c.run("ann instance list; skerry runner list"))
		}
	}
	c.t.Logf("round %d, %s %s: %d spoiled, %s", n, r.name, r.victim, spoiled, time.Since(began).Round(time.Second))
}

// checkSummary ends a harness, and returns how many of its episodes were hit.
func (c *campaign) checkSummary(l *lane, total int) int {
	c.check(l.input.Close())
	_ = l.cmd.Wait() // the exit code is checked below
	_, summary, found := strings.Cut(l.stderr.String(), fmt.Sprintf("skerry: %d %s; ", total, l.noun))
	if !found || strings.Contains(summary, "incomplete") {
		c.t.Errorf("%s has no complete summary of %d episodes", l.name, total)
	}
	hit, suspected := c.listedBy(summary, "to list them again"), c.listedBy(summary, "to list the suspected ones")
	deadlines := 0
	for _, r := range suspected {
		deadlines += len(ending.Deadlines(r.Suspicions))
	}
	faults, _, _ := strings.Cut(summary, "\nskerry: ") // the suspected episodes follow
	listed := slices.Sorted(slices.Values(regexp.MustCompile(`(?m)^  \S+`).FindAllString(strings.ReplaceAll(faults, "episode=", ""), -1)))
	if want := slices.Sorted(maps.Keys(hit)); !slices.Equal(strings.Fields(strings.Join(listed, "")), want) {
		c.t.Errorf("%s: the summary has %v, and the history %v", l.name, listed, want)
	}
	if got, want := l.cmd.ProcessState.ExitCode(), 75*min(len(hit)+deadlines, 1); got != want {
		c.t.Errorf("%s exited with %d, want %d", l.name, got, want)
	}
	for n := range total {
		name := fmt.Sprint(l.name, "-", n)
		if e := c.episodes[name]; !e.lostAnUnknownProcess(suspected[name]) {
			c.checkEpisode(e, hit[name])
		}
	}
	return len(hit)
}

// listedBy runs the command that a summary suggests after some words, if it does. It returns the records by episode.
func (c *campaign) listedBy(summary, words string) map[string]*skerryv1.InstanceRecord {
	history, records := &skerryv1.ListInstanceHistoryResponse{}, map[string]*skerryv1.InstanceRecord{}
	if _, rest, found := strings.Cut(summary, words+": skerry "); found {
		command, _, _ := strings.Cut(rest, "\n")
		c.json("ann "+command+" --json", history)
	}
	for _, r := range history.Records {
		records[cmp.Or(r.Name, r.Labels["episode"])] = r
	}
	return records
}

// checkEpisode accepts a mark on a right result only if the fault came before the sandbox's removal.
func (c *campaign) checkEpisode(e episode, mark *skerryv1.InstanceRecord) {
	switch r := e.round; {
	case mark == nil && e.Wrong+e.Error != "":
		c.t.Errorf("%s: %s has no mark: %s", r.name, e.Name, e.Wrong+e.Error)
	case mark == nil:
	case !e.wasHitByItsRound(mark):
		c.t.Errorf("%s %s does not explain the mark of %s on %s: %v %s", r.name, r.victim, e.Name, mark.Runner, mark.Fault, e.Error)
	case e.Wrong != "":
		c.t.Errorf("%s: %s got a result instead of an error: %s, %v", r.name, e.Name, e.Wrong, mark.Fault)
	case e.Error == "":
		c.t.Logf("%s: %s was hit after its result: %v", r.name, e.Name, mark.Fault)
	}
}

// lostAnUnknownProcess reports whether the round's OOM kill has a victim that the runner could not find. The episode
// then keeps its own result, which may be wrong, and --fail-on-fault counts it. suspected may be nil.
func (e episode) lostAnUnknownProcess(suspected *skerryv1.InstanceRecord) bool {
	killed := slices.ContainsFunc(suspected.GetSuspicions(), func(s *skerryv1.Suspicion) bool { return s.Cause == ending.MemoryKill && s.Deadline })
	return killed && e.Error == "" && suspected.Runner == e.round.victim && slices.Contains(e.round.marks, ending.HostMemory)
}

func (e episode) wasHitByItsRound(mark *skerryv1.InstanceRecord) bool {
	r := e.round
	return mark.Runner == r.victim && slices.Contains(r.marks, mark.Fault.Cause) && e.Ended >= r.began.UnixNano()
}

func (c *campaign) checkLeaks() {
	c.want("skerry instance list --everybody | tail -n +2", "")
	const left = "find r?/data store -maxdepth 3 -path '*/instances/*' -o -path '*/named-volumes/*/*'"
	c.want(`for _ in $(seq 90); do test -z "$(`+left+`)" || sleep 1; done; `+left, "")
	for _, r := range c.runners {
		r.kill()
	}
	c.stopPilots()
	c.empty()
}
