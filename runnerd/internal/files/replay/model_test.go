package replay

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"flag"
	"fmt"
	"log/slog"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"

	"skerry.internal/cas"
	"skerry.internal/internal/api/chain"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/files/recipe"
	"skerry.internal/runnerd/journal"
	"skerry.internal/runnerd/workspace"
)

var histories = flag.Int("histories", 40, "number of generated histories")

// taint is in every content that depends on the nondeterministic command.
const taint = "RANDOM"

// dir is a workspace's directory, as the model's programs use it.
type dir struct {
	*testing.T
	path string
}

func (d dir) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d dir) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(d.path, name))
	return string(text)
}

func (d dir) time(name string) (t time.Time) {
	if info, err := os.Stat(filepath.Join(d.path, name)); err == nil {
		t = info.ModTime()
	}
	return t
}

// write sets the time itself, because the file system's clock is too coarse for programs this fast.
func (d dir) write(name, text string) {
	path := filepath.Join(d.path, name)
	d.must(os.MkdirAll(filepath.Dir(path), 0o755))
	d.must(os.WriteFile(path, []byte(text), 0o644))
	d.must(os.Chtimes(path, time.Now(), time.Now()))
}

// derive is a deterministic function of files.
func (d dir) derive(salt string, inputs ...string) string {
	for _, name := range inputs {
		salt += d.read(name)
	}
	text := fmt.Sprintf("%.8x", sha256.Sum256([]byte(salt)))
	if strings.Contains(salt, taint) {
		return text + taint
	}
	return text
}

// lab is a runner with one workspace, in which a random history happens.
type lab struct {
	dir
	Service
	random   *mathrand.Rand
	w        *workspace.Workspace
	records  map[string]*skerryv1.Execution
	programs map[string]func(dir)
	// noisy is the nondeterministic execution, once it has run. jobs are those that still run, with their ends.
	noisy string
	jobs  []func()
	// chosen is the author that a declaration names.
	chosen string
	// outputs are the files of jobs that have ended.
	outputs, snapshots, story []string
}

func newService(t *testing.T) Service {
	t.Helper()
	d, log := dir{t, t.TempDir()}, slog.New(slog.DiscardHandler)
	store, err := cas.Open(t.Context(), d.path+"/cas", cas.Config{Logger: log})
	d.must(err)
	t.Cleanup(func() { _ = store.Close() })
	j, err := journal.Open(t.Context(), d.path)
	d.must(err)
	t.Cleanup(func() { _ = j.Close() })
	spaces, err := workspace.NewManager(d.path+"/ws", store, j, workspace.Config{MaxQueue: 8, MaxChangedPaths: 10, MaxFileBytes: 1 << 30}, log, prometheus.NewRegistry())
	d.must(err)
	return Service{Store: store, Workspaces: spaces,
		Borrow: func(context.Context, cas.Digest, *skerryv1.PullSource) (string, func(), error) {
			return "", func() {}, nil
		},
		Lease: func(context.Context, *workspace.Workspace, workspace.Claim) (func(), error) { return func() {}, nil }}
}

func newLab(t *testing.T, s Service, seed uint64) *lab {
	l := &lab{dir: dir{T: t}, Service: s, random: mathrand.New(mathrand.NewPCG(seed, 85)), records: map[string]*skerryv1.Execution{}, programs: map[string]func(dir){}}
	l.w = l.newWorkspace()
	l.path = l.w.Tree()
	return l
}

func (l *lab) newWorkspace() *workspace.Workspace {
	w, err := l.Workspaces.Get(l.Context(), ids.New(ids.Workspace, 1, time.Now()).String(), strings.ToLower(rand.Text()), 1)
	l.must(err)
	return w
}

func (l *lab) Get(_ context.Context, _, id string) (*skerryv1.Execution, error) {
	return l.records[id], nil
}

func (l *lab) commit(source string) {
	c, err := l.w.Commit(l.Context(), source)
	l.must(err)
	l.story = append(l.story, source)
	if len(l.jobs) == 0 {
		l.snapshots = append(l.snapshots, c.Snapshot.GetDigest())
	}
}

// start starts a command, and returns the function that ends it.
func (l *lab) start(text string, exit int32, program func(dir)) (id string, end func()) {
	id = ids.New(ids.Execution, 1, time.Now().Add(time.Duration(len(l.records))*time.Millisecond)).String()
	l.records[id] = &skerryv1.Execution{Id: id, State: skerryv1.StateCompleted, Command: &skerryv1.Command{Shell: text}, Verdict: &skerryv1.Verdict{ExitCode: &exit}}
	l.programs[id] = program
	l.w.Running.Add(id)
	l.story = append(l.story, "start "+id+": "+text)
	return id, func() {
		l.commit("execution:" + id)
		l.w.Running.Remove(id)
	}
}

func (l *lab) run(text string, program func(dir)) string {
	id, end := l.start(text, int32(l.random.IntN(4)/3), program)
	program(l.dir)
	end()
	return id
}

func (l *lab) upload(name, text string) {
	l.write(name, text)
	l.commit("write:" + name)
}

func (l *lab) anyFile() string {
	return []string{"a", "b", "c", "out/d", "out/e"}[l.random.IntN(5)]
}

func (l *lab) step(concurrent bool) {
	to, from, salt := l.anyFile(), l.anyFile(), fmt.Sprint(len(l.story))
	if len(l.outputs) > 0 && l.random.IntN(3) == 0 {
		from = l.outputs[l.random.IntN(len(l.outputs))]
	}
	switch kind := l.random.IntN(15); {
	case kind < 2:
		l.run("fit "+from+" "+to, func(d dir) { d.write(to, d.derive(salt, from)) })
	case kind == 2:
		l.run("cache "+from+" "+to, func(d dir) {
			if d.read(to) == "" {
				d.write(to, d.derive(salt, from))
			}
		})
	case kind == 3 && slices.Contains(l.outputs, from): // the times of concurrent commands are not repeated
	case kind == 3:
		l.run("make "+from+" "+to, func(d dir) {
			if d.time(from).After(d.time(to)) {
				d.write(to, d.derive(salt, from))
			}
		})
	case kind == 4 && l.noisy == "":
		l.noisy = l.run("simulate "+to, func(d dir) { d.write(to, rand.Text()+taint) })
	case kind == 5:
		l.upload(to, "source "+salt)
	case kind == 6 && l.read(to) != "":
		l.write(to, l.read(to)+" edited")
		l.commit("edit:" + to)
	case kind == 7 && l.read(to) != "":
		l.run("touch "+to, func(d dir) { d.write(to, d.read(to)) })
	case kind == 8:
		l.run("rm -rf "+to, func(d dir) { d.must(os.RemoveAll(filepath.Join(d.path, strings.Split(to, "/")[0]))) })
	case kind == 9 && l.read(from) != "" && !slices.Contains(l.outputs, from):
		l.run("mv "+from+" b", func(d dir) { _ = os.Rename(filepath.Join(d.path, from), filepath.Join(d.path, "b")) })
	case kind == 10 && len(l.snapshots) > 0 && !concurrent:
		l.restore(to)
	case kind == 11:
		l.run("ls", func(dir) {})
	case kind >= 12 && concurrent:
		l.startOrEndJob(from, "job"+salt)
	}
}

func (l *lab) restore(path string) {
	if l.random.IntN(2) == 0 {
		path = ""
	}
	if _, err := l.w.Restore(l.Context(), l.snapshots[l.random.IntN(len(l.snapshots))], path); err == nil {
		l.story = append(l.story, "restore "+path)
	}
}

// startOrEndJob has a job that reads its input at its start, and writes its output in two parts.
func (l *lab) startOrEndJob(from, to string) {
	if n := len(l.jobs); n == 2 || n == 1 && l.random.IntN(2) == 0 {
		l.endJob()
		return
	}
	noisy := l.noisy == "" && l.random.IntN(2) == 0
	compute := func(d dir) string {
		if noisy {
			return rand.Text() + taint
		}
		return d.derive(to, from)
	}
	id, end := l.start("job "+from+" "+to, 0, func(d dir) { d.write(to, compute(d)) })
	if noisy {
		l.noisy = id
	}
	text := compute(l.dir)
	l.write(to, "unfinished")
	l.jobs = append(l.jobs, func() {
		l.write(to, text)
		end()
		l.outputs = append(l.outputs, to)
	})
}

func (l *lab) endJob() {
	i := l.random.IntN(len(l.jobs))
	l.jobs[i]()
	l.jobs = slices.Delete(l.jobs, i, i+1)
}

// declare keeps the recipe of a file.
func (l *lab) declare(name string) (tree string, c *skerryv1.Chain, r *skerryv1.Recipe) {
	l.Helper()
	id := ids.New(ids.ArtifactVersion, 1, time.Now()).String()
	res, err := recipe.Keeper{Store: l.Store, Workspaces: l.Workspaces, Executions: l}.KeepRecipe(l.Context(), connect.NewRequest(&skerryv1.KeepRecipeRequest{
		RecipeId: id, Agent: l.w.Agent, Workspace: l.w.ID, Epoch: 1, Path: name, Digest: fmt.Sprintf("sha256:%x", sha256.Sum256([]byte(l.read(name)))), ExecutionId: l.chosen, AnyPath: true}))
	l.must(err)
	if res.Msg.Missing != "" {
		l.Fatal(res.Msg.Missing, "\n", strings.Join(l.story, "\n"))
	}
	contents, err := recipe.Open(l.Context(), l.Store, id)
	l.must(err)
	steps, err := contents.OpenChain(l.Context(), l.Store)
	l.must(err)
	return res.Msg.Tree, steps.Document, contents.Recipe
}

// rerun does what the coordinator does, and returns the fork's directory.
func (l *lab) rerun(tree string, c *skerryv1.Chain, skip ...uint32) (_ dir, results []*skerryv1.StepResult) {
	w := l.newWorkspace()
	fork := &skerryv1.RerunFork{Agent: w.Agent, Workspace: w.ID, Epoch: 1, Tree: tree}
	for _, action := range chain.Plan(c, skip) {
		if action.Change != nil {
			res, err := l.ReplayChange(l.Context(), connect.NewRequest(&skerryv1.ReplayChangeRequest{Fork: fork, Step: action.Change, ChainStarted: c.Steps[0].Started}))
			l.must(err)
			if r := action.Reuse(res.Msg, results); r != nil {
				results = append(results, r)
			}
			fork.Snapshot = res.Msg.Snapshot
			continue
		}
		l.programs[action.Step.Run.ExecutionId](dir{l.T, w.Tree()})
		committed, err := w.Commit(l.Context(), "execution:")
		l.must(err)
		before := fork.Snapshot
		fork.Snapshot = committed.Snapshot.Digest
		res, err := l.CompareRerun(l.Context(), connect.NewRequest(&skerryv1.CompareRerunRequest{Fork: fork, Step: action.Step, Before: before}))
		l.must(err)
		if res.Msg.Differing.Total > 0 {
			results = append(results, &skerryv1.StepResult{Step: action.Step.Number, Kind: chain.Differs, Files: res.Msg.Differing})
		}
	}
	return dir{l.T, w.Tree()}, results
}

// check reruns a result that depends on every file, and returns the kind of history.
func (l *lab) check() string {
	all := slices.Concat([]string{"a", "b", "c", "out/d", "out/e"}, l.outputs)
	l.run("plot", func(d dir) { d.write("figure", d.derive("plot", all...)) })
	tree, c, _ := l.declare("figure")
	want := l.read("figure")
	fork, results := l.rerun(tree, c)
	fail := func(what string) {
		var steps []string
		for _, step := range c.Steps {
			steps = append(steps, fmt.Sprint(step.Number, " ", step.Kind, " ", chain.Title(step, 99), " ", step.Files, " ", chain.Note(step)))
		}
		l.Fatalf("%s: %v\n%s\n%s", what, results, strings.Join(l.story, "\n"), strings.Join(steps, "\n"))
	}
	noisy := slices.IndexFunc(c.Steps, func(s *skerryv1.ChainStep) bool { return l.noisy != "" && s.GetRun().GetExecutionId() == l.noisy })
	if noisy < 0 {
		if strings.Contains(want, taint) || len(results) > 0 || fork.read("figure") != want {
			fail("a chain without the nondeterministic step must give the same files")
		}
		return "deterministic"
	}
	number := c.Steps[noisy].Number
	if chain.First(results, chain.Differs).GetStep() != number {
		fail(fmt.Sprint("the first step that differs must be ", number))
	}
	same, kind := fork.read("figure") == want, "overwritten"
	switch {
	case !strings.Contains(want, taint) && !same:
		fail("the result does not depend on the nondeterministic step")
	case strings.Contains(want, taint) && same && chain.First(results, chain.Reused) == nil:
		fail("a random result is the same, and no reuse is reported")
	case strings.Contains(want, taint):
		kind = "differs"
	}
	fork, results = l.rerun(tree, c, number)
	if fork.read("figure") != want || len(results) == 0 || slices.ContainsFunc(results, func(r *skerryv1.StepResult) bool { return r.Kind != chain.Skipped || r.Step != number }) {
		fail("without the nondeterministic step, only its files must be reused")
	}
	return kind
}

//skerry:test slow norace
func TestRerunNamesExactlyTheNondeterministicStep(t *testing.T) {
	s, kinds := newService(t), map[string]int{}
	for seed := range uint64(*histories) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			l := newLab(t, s, seed)
			for range 20 {
				l.step(seed%2 == 1)
			}
			for len(l.jobs) > 0 {
				l.endJob()
			}
			kinds[l.check()]++
		})
	}
	if t.Log(kinds); len(kinds) != 3 {
		t.Error("the histories miss a kind of result")
	}
}
