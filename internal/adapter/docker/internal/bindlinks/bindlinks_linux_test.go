package bindlinks

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/waittest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// world is a tree in which containers and the user make links.
type world struct {
	t   *testing.T
	top string
}

func newWorld(t *testing.T, dirs ...string) world {
	t.Setenv("HOME", t.TempDir())
	top, err := filepath.EvalSymlinks(t.TempDir())
	must(t, err)
	for _, dir := range dirs {
		must(t, os.MkdirAll(filepath.Join(top, dir), 0o700))
	}
	return world{t, top}
}

// tick returns when the file system's coarse clock has passed the present.
func (w world) tick() {
	now := time.Now().UnixNano()
	waittest.Until(w.t, "the clock advances", func() bool {
		must(w.t, os.WriteFile(w.top+"/clock", []byte{1}, 0o600))
		s, err := statusOf(w.top + "/clock")
		return err == nil && s.changed > now
	})
}

// run returns the end of a container that binds dir.
func (w world) run(dir string, followed ...Resolved) (end func()) {
	id := fmt.Sprint(rand.Uint64())
	inodes, err := Open(id, time.Now(), []string{filepath.Join(w.top, dir)}, followed)
	must(w.t, err)
	w.tick()
	return func() {
		must(w.t, Close(id, time.Now(), inodes))
		w.tick()
	}
}

func (w world) link(name, target string) {
	_ = os.Remove(filepath.Join(w.top, name))
	must(w.t, os.Symlink(filepath.Join(w.top, target), filepath.Join(w.top, name)))
}

func (w world) refuses(name string) bool {
	r, err := Resolve(filepath.Join(w.top, name))
	if _, planted := errors.AsType[*PlantedError](err); planted {
		return true
	}
	must(w.t, err)
	if want, _ := filepath.EvalSymlinks(filepath.Join(w.top, name)); r.Path != want {
		w.t.Errorf("%s leads to %s, not to %s", name, want, r.Path)
	}
	return false
}

// The rule: a link is refused if a container could write above it when it was made.
func TestI7OnlyTheLinksOfContainersAreRefused(t *testing.T) {
	dirs := []string{"a", "a/in", "b"}
	for seed := range uint64(4) {
		w, random := newWorld(t, "a/in", "b", "target/sub"), rand.New(rand.NewPCG(seed, 0))
		running, planted := map[string]func(){}, map[string]bool{}
		for range 30 {
			dir := dirs[random.IntN(len(dirs))]
			switch end := running[dir]; {
			case random.IntN(2) == 0:
				w.link(dir+"/link", "target")
				parent, _, _ := strings.Cut(dir, "/")
				planted[dir] = running[dir] != nil || running[parent] != nil
			case end == nil:
				running[dir] = w.run(dir)
			default:
				end()
				delete(running, dir)
			}
			for dir, want := range planted {
				if w.refuses(dir+"/link") != want || w.refuses(dir+"/link/sub") != want {
					t.Fatalf("seed %d, %s: want refused=%v", seed, dir, want)
				}
			}
		}
		for _, end := range running {
			end()
		}
	}
}

func TestI7AContainerCannotMoveTheUsersLinkIntoPlace(t *testing.T) {
	w := newWorld(t, "proj/old", "target")
	w.link("proj/old/data", "target")
	used, err := Resolve(w.top + "/proj/old/data")
	must(t, err)
	end := w.run("proj", used)
	must(t, os.Mkdir(w.top+"/proj/old/result", 0o700))
	if w.refuses("proj/old/data") {
		t.Error("a write beside a link that is in use must not spoil it")
	}
	must(t, os.Rename(w.top+"/proj/old", w.top+"/proj/new"))
	end()
	if !w.refuses("proj/new/data") {
		t.Error("the moved link is followed")
	}
}

func TestPruneKeepsTheLogsOfDirectoriesThatExist(t *testing.T) {
	w := newWorld(t, "kept", "gone")
	logs := map[string]string{}
	for _, dir := range []string{"kept", "gone"} {
		w.run(dir)()
		s, err := statusOf(w.top + "/" + dir)
		must(t, err)
		logs[dir] = fmt.Sprint(os.Getenv("HOME"), "/.config/skerry/writable/", s.inode)
		must(t, os.Chtimes(logs[dir], time.Time{}, time.Now().Add(-2*keepUnused)))
	}
	must(t, os.Remove(w.top+"/gone"))
	Prune(time.Now())
	for dir, log := range logs {
		if _, err := os.Stat(log); (err == nil) != (dir == "kept") {
			t.Errorf("%s: %v", dir, err)
		}
	}
}

func FuzzDamageClosesNoPeriod(f *testing.F) {
	f.Add("\nclose 5")
	f.Add("\nopen 1 b 0 \"/x\"\nclose 2 b\nlink 0a")
	f.Fuzz(func(t *testing.T, damage string) {
		h := history{followed: map[string]bool{}}
		h.add(damage+"\nopen 7 container 0 \"/d\"", 0)
		if !strings.Contains(damage, "container") && !h.includes("/", []int64{9}) {
			t.Error(h.periods)
		}
	})
}
