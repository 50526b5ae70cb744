package recipe

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/cas"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var histories = flag.Int("histories", 60, "number of generated histories")

// modelFile is a file whose true author the test knows.
type modelFile struct {
	text string
	// authors has the execution that computed the text, or "" for an upload. It has
	// several only if the file was overwritten with the bytes that it had.
	authors           []string
	modified, changed time.Time
}

// world is a workspace in which random commands run.
type world struct {
	*testing.T
	random *rand.Rand
	store  *cas.Store
	name   string
	head   cas.Head
	now    time.Time
	files  map[string]modelFile
	// committed is files at the last commit.
	committed map[string]modelFile
	stash     map[string]modelFile
	records   map[string]*skerryv1.Execution
	running   []string
	// unusual are the texts that a script copied, that were made twice, or written beside another command.
	// The author of any other text must be known.
	unusual map[string]bool
	story   []string
}

func (w *world) tick() time.Time {
	w.now = w.now.Add(time.Second + time.Microsecond)
	return w.now
}

func (w *world) start(command string) string {
	id := ids.New(ids.Execution, 1, w.tick()).String()
	w.records[id] = &skerryv1.Execution{Id: id, State: skerryv1.StateRunning, Command: &skerryv1.Command{Shell: command}, Times: &skerryv1.Times{Accepted: timestamppb.New(w.now)}}
	w.running = append(w.running, id)
	w.shareUncommitted()
	w.story = append(w.story, "start "+id+": "+command)
	return id
}

// shareUncommitted is called when another writer comes. No commit shows that these files are older than it.
func (w *world) shareUncommitted() {
	for path, f := range w.files {
		if w.committed[path].text != f.text {
			w.unusual[f.text] = true
		}
	}
}

func (w *world) end(id string) {
	w.running = slices.DeleteFunc(w.running, func(other string) bool { return other == id })
	w.records[id].State = skerryv1.StateCompleted
	w.commit("execution", id)
}

func (w *world) anyPath() string { return fmt.Sprint("f", w.random.IntN(6)) }

func (w *world) write(path string, f modelFile, keepTime bool) {
	f.changed = w.tick()
	if !keepTime {
		f.modified = f.changed
	}
	// The history has no trace of a write that repeats what the last commit has.
	if old, ok := w.committed[path]; ok && old.text == f.text {
		f.authors, w.unusual[f.text] = slices.Concat(old.authors, f.authors), true
	}
	if len(w.running) > 1 {
		w.unusual[f.text] = true
	}
	w.files[path] = f
	w.story = append(w.story, fmt.Sprintf("write %s: %q", path, f.text))
}

func (w *world) fresh(author string) modelFile {
	return modelFile{text: fmt.Sprint(w.random.Uint64()), authors: []string{author}}
}

func (w *world) must(err error) {
	w.Helper()
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) entry(name string, f modelFile) cas.Entry {
	e, err := w.store.PutFile(w.Context(), strings.NewReader(f.text))
	w.must(err)
	e.Name, e.MTime = name, f.modified
	return e
}

// tree stores files by their paths.
func (w *world) tree(files map[string]modelFile, root bool) cas.Digest {
	dir, below := &cas.Directory{Root: root}, map[string]map[string]modelFile{}
	for path, f := range files {
		name, rest, nested := strings.Cut(path, "/")
		if !nested {
			dir.Entries = append(dir.Entries, w.entry(name, f))
			continue
		}
		if below[name] == nil {
			below[name] = map[string]modelFile{}
		}
		below[name][rest] = f
	}
	for name, inner := range below {
		dir.Entries = append(dir.Entries, cas.Entry{Name: name, Type: cas.TypeDir, Digest: w.tree(inner, false)})
	}
	slices.SortFunc(dir.Entries, func(a, b cas.Entry) int { return strings.Compare(a.Name, b.Name) })
	tree, err := w.store.PutDirectory(w.Context(), dir)
	w.must(err)
	return tree
}

func (w *world) commit(kind, detail string) {
	source := strings.Join(append([]string{kind}, w.running...), "+") + ":" + detail
	head, err := w.store.Commit(w.Context(), cas.CommitRequest{Head: w.name, Epoch: 1, Expect: w.head.Commit, Tree: w.tree(w.files, true), Source: source, Time: w.tick()})
	w.must(err)
	w.head, w.committed = head, maps.Clone(w.files)
	w.story = append(w.story, "commit "+source)
}

// run runs a command from start to end.
func (w *world) run(command string, does func(id string)) {
	id := w.start(command)
	does(id)
	w.end(id)
}

func (w *world) step(concurrent bool) {
	from, to := w.anyPath(), w.anyPath()
	switch kind := w.random.IntN(12); {
	case kind < 2:
		w.run(fmt.Sprint("python fit.py ", len(w.story)), func(id string) { w.write(to, w.fresh(id), false) })
	case kind == 2:
		w.upload(to)
	case kind == 3 && concurrent && len(w.running) < 3:
		w.start(fmt.Sprint("python job.py ", len(w.story)))
	case kind == 4 && len(w.running) > 0:
		w.write(to, w.fresh(w.running[w.random.IntN(len(w.running))]), false)
	case kind == 5 && len(w.running) > 0:
		w.end(w.running[w.random.IntN(len(w.running))])
	case kind == 6:
		w.stashOrPop(from)
	case kind == 7: // like gzip, which gives its output an older time
		w.run(fmt.Sprint("python pack.py ", len(w.story)), func(id string) {
			f := w.fresh(id)
			f.modified = w.now.Add(-time.Duration(w.random.Int64N(int64(time.Minute))))
			w.write(to, f, true)
		})
	case from != to:
		w.copy(from, to)
	}
}

func (w *world) upload(path string) {
	w.write(path, w.fresh(""), false)
	if w.random.IntN(2) == 0 {
		w.commit("write", path)
	} else {
		w.shareUncommitted()
		w.commit("upload", "archive")
	}
}

func (w *world) copy(from, to string) {
	f, ok := w.files[from]
	if !ok {
		return
	}
	switch w.random.IntN(6) {
	case 0:
		w.run("mv "+from+" "+to, func(string) { w.write(to, f, true); delete(w.files, from) })
	case 1:
		w.run("python rename.py", func(string) { w.write(to, f, true); delete(w.files, from) })
	case 2, 3:
		w.run("cp "+from+" "+to, func(string) { w.write(to, f, false) })
	case 4:
		w.unusual[f.text] = true
		w.run("python copy.py", func(string) { w.write(to, f, false) })
	case 5:
		w.unusual[f.text] = true
		w.run(fmt.Sprint("python same.py ", len(w.story)), func(id string) { w.write(to, modelFile{text: f.text, authors: []string{id}}, false) })
	}
}

func (w *world) stashOrPop(path string) {
	if len(w.stash) > 0 {
		w.run("git stash pop", func(string) {
			for path, f := range w.stash {
				w.write(path, f, false)
			}
			clear(w.stash)
		})
	} else if f, ok := w.files[path]; ok {
		w.run("git stash -u", func(string) {
			w.stash[path] = f
			delete(w.files, path)
		})
	}
}

// check traces one file in the latest keep commits, and returns the kind of answer.
func (w *world) check(path string, keep int) string {
	f := w.files[path]
	log, err := w.store.Log(w.Context(), w.head.Commit, keep)
	w.must(err)
	records := &recordSet{known: w.records}
	s := search{store: w.store, log: log, path: path, digest: w.entry(path, f).Digest.String(), record: records.get, existed: f.changed}
	o, err := s.trace(w.Context())
	w.must(err)
	fail := func(format string, args ...any) {
		w.Fatalf("%s of %s, by %q, with %d commits: %s\n%s", path, w.name, f.authors, keep, fmt.Sprintf(format, args...), strings.Join(w.story, "\n"))
	}
	c, _, err := o.choose("")
	if err == nil {
		if !slices.Contains(f.authors, c.id) {
			fail("the recipe is %s", c.id)
		}
		return "known"
	}
	byCommand := !slices.Contains(f.authors, "")
	none, _ := errors.AsType[*noRecipeError](err)
	if keep == 0 && byCommand && !w.unusual[f.text] {
		fail("an ordinary file has no recipe: %v", err)
	}
	if len(none.candidates) == 0 {
		return "none"
	}
	canChoose := func(author string) bool {
		c, by, err := o.choose(author)
		return err == nil && c.id == author && by == byChoice
	}
	if keep == 0 && byCommand && !slices.ContainsFunc(f.authors, canChoose) {
		fail("its author cannot be chosen from %v", none.candidates)
	}
	return "candidates"
}

//skerry:test norace
func TestRecipeIsTheTrueAuthorOrUnknown(t *testing.T) {
	store, answers := openStore(t), map[string]int{}
	for seed := range uint64(*histories) {
		w := &world{T: t, random: rand.New(rand.NewPCG(seed, 65)), store: store, name: fmt.Sprint("seed", seed), now: time.Unix(1e9, 1), files: map[string]modelFile{},
			stash: map[string]modelFile{}, records: map[string]*skerryv1.Execution{}, unusual: map[string]bool{}}
		for range 25 {
			w.step(seed%2 == 0)
		}
		for len(w.running) > 0 {
			w.end(w.running[0])
		}
		for path := range w.files {
			answers[w.check(path, 0)]++
			w.check(path, 1+w.random.IntN(10))
		}
	}
	if len(answers) != 3 {
		t.Errorf("the histories miss a kind of answer: %v", answers)
	}
	t.Log(answers)
}
