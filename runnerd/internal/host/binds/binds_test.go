package binds

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/internal/linux/userns"
	"skerry.internal/proto/problem"
	"skerry.internal/sandbox/supervisor"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// attempt is a request that would be allowed, for a read-only mount of dir/src.
type attempt struct {
	Settings
	Request
	dir  string
	name hostbind.Name
}

func newAttempt(t *testing.T) *attempt {
	t.Setenv("HOME", "")
	a := &attempt{dir: t.TempDir(), name: hostbind.Name{UID: os.Getuid(), ID: fmt.Sprintf("%x", rand.Uint64())}}
	must(t, os.MkdirAll(a.dir+"/src/data", 0o700))
	f, err := hostbind.Open(a.dir + "/src")
	must(t, err)
	defer f.Close()
	id, _, err := hostbind.Identify(f)
	must(t, err)
	must(t, a.name.Write(hostbind.Grant{Agent: "ann", Key: "k", Sources: map[string]hostbind.Source{a.dir + "/src": {Identity: id}}}))
	t.Cleanup(a.name.Remove)
	a.Settings = Settings{Trees: []string{a.dir}, Private: hostbind.Private{a.dir + "/src/data"}}
	a.Request = Request{Agent: "ann", Key: "k", Grant: a.name.String(), Mounts: []supervisor.Scratch{{Dir: a.dir + "/src", ReadOnly: true}}}
	return a
}

func TestI7OnlyAGrantOpensAHostPath(t *testing.T) {
	r, a := New(t.TempDir()+"/users"), newAttempt(t)
	plan, err := r.Resolve(t.Context(), a.Settings, a.Request)
	if err != nil || fmt.Sprint(plan.Mounts[0].Host.Hidden) != "[data]" || plan.User.GID != os.Getgid() {
		t.Fatal(plan, err)
	}
	local := hostbind.LocalDir(os.Getuid())
	const invalid, unsupported = problem.InvalidArgument, problem.Unsupported
	for name, c := range map[string]struct {
		reason, text string
		change       func(a *attempt)
	}{
		"no grant":       {invalid, "token alone", func(a *attempt) { a.Grant = "" }},
		"withdrawn":      {unsupported, "no proof", func(a *attempt) { a.name.Remove() }},
		"other agent":    {unsupported, "no proof", func(a *attempt) { a.Agent = "bob" }},
		"other instance": {unsupported, "no proof", func(a *attempt) { a.Key = "fork" }},
		"other user":     {unsupported, "Unix user", func(a *attempt) { a.Grant = "54999-" + a.name.ID }},
		"open grant":     {unsupported, "no proof", func(a *attempt) { must(t, os.Chmod(filepath.Join(local, a.name.ID+".grant"), 0o666|os.ModeSetgid)) }},
		"in a volume":    {unsupported, "no proof", func(a *attempt) { a.Volumes = []string{filepath.Dir(local)} }},
		"other path":     {invalid, "does not allow", func(a *attempt) { a.Mounts[0].Dir = a.dir }},
		"writable":       {invalid, "does not allow", func(a *attempt) { a.Mounts[0].ReadOnly = false }},
		"no trees":       {unsupported, "binds.trees", func(a *attempt) { a.Trees = nil }},
		"other tree":     {unsupported, "binds.trees", func(a *attempt) { a.Trees = []string{a.dir + "/s"} }},
		"private":        {invalid, "credentials", func(a *attempt) { a.Private = hostbind.Private{a.dir} }},
		"missing":        {unsupported, "does not have", func(a *attempt) { must(t, os.RemoveAll(a.dir+"/src")) }},
		"other directory": {unsupported, "another file or directory", func(a *attempt) {
			must(t, os.Rename(a.dir+"/src", a.dir+"/old"))
			must(t, os.Mkdir(a.dir+"/src", 0o700))
		}},
		"link out of the tree": {unsupported, "binds.trees", func(a *attempt) {
			outside := t.TempDir() + "/src"
			must(t, os.Rename(a.dir+"/src", outside))
			must(t, os.Symlink(outside, a.dir+"/src"))
		}},
	} {
		a := newAttempt(t)
		c.change(a)
		if _, err := r.Resolve(t.Context(), a.Settings, a.Request); problem.Of(err).GetReason() != c.reason || !strings.Contains(err.Error(), c.text) {
			t.Errorf("%s: %v; want %s with %q", name, err, c.reason, c.text)
		}
	}
}

func TestUsersKeepTheirOwnIDs(t *testing.T) {
	file := t.TempDir() + "/users"
	for _, c := range [][2]int{{1000, 0}, {7, 1}, {1000, 0}, {8, 2}, {7, 1}} {
		if first, err := New(file).users.firstID(c[0], 1<<20); first != 1<<20+c[1]*userns.Size || err != nil {
			t.Errorf("user %d gets %d, %v", c[0], first, err)
		}
	}
}

func TestAMatchOutlastsChanges(t *testing.T) {
	var m matches
	granted := hostbind.Identity{FileSystem: hostbind.FileSystem{Boot: "login", Type: "gpfs"}, Inode: 7, Changed: 1}
	own := granted
	own.Boot = "node"
	changed, other := own, own
	changed.Changed, other.Inode = 2, 8
	if got := fmt.Sprint(m.same(changed, granted), m.same(own, granted), m.same(changed, granted), m.same(other, granted)); got != "false true true false" {
		t.Error(got)
	}
}
