package binds

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"skerry.internal/internal/linux/hostbind"
	"skerry.internal/proto/problem"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/supervisor"
)

const me, myGroup, stranger = 54990, 54991, 54992

// resolveUnmapped acts as a root daemon on a kernel without mount_setattr.
func resolveUnmapped(t *testing.T, settings Settings, mount supervisor.Scratch) error {
	if !isRoot() {
		t.Skip("needs root")
	}
	f, err := hostbind.Open(mount.Dir)
	must(t, err)
	defer f.Close()
	settings.Trees, mount.Host = []string{"/"}, &supervisor.HostFile{}
	u := user{BindUser: sandbox.BindUser{UID: me, GID: me, Groups: []int{myGroup}}}
	return source{&Resolver{}, settings, u, &mount}.resolveUnmapped(t.Context(), f, unix.ENOSYS)
}

// myDirectory returns a directory that is open to all, as its parents are.
func myDirectory(t *testing.T) string {
	if !isRoot() {
		t.Skip("needs root")
	}
	dir := t.TempDir()
	must(t, errors.Join(os.Chmod(filepath.Dir(dir), 0o755), os.Chmod(dir, 0o755), os.Chown(dir, me, me)))
	return dir
}

func TestI7AnUnmappedSourceIsOpenToTheUserAndToAll(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		dirs, want := []string{myDirectory(t)}, true
		for _, name := range strings.Split("abcde", "")[:rapid.IntRange(1, 5).Draw(r, "entries")] {
			name = filepath.Join(rapid.SampledFrom(dirs).Draw(r, "parent"), name)
			mode := rapid.SampledFrom([]uint32{0o755, 0o755, 0o755, 0o555, 0o644, 0o705, 0o055, 0o751, 0o754, 0o640}).Draw(r, "mode")
			uid, gid := rapid.SampledFrom([]int{me, stranger}).Draw(r, "owner"), rapid.SampledFrom([]int{myGroup, stranger}).Draw(r, "group")
			mine := mode
			if uid == me {
				mine = mode >> 6
			} else if gid == myGroup {
				mine = mode >> 3
			}
			switch rapid.SampledFrom([]string{"file", "file", "directory", "directory", "link", "pipe"}).Draw(r, "kind") {
			case "link":
				must(t, os.Symlink("/etc/shadow", name))
				continue
			case "pipe":
				must(t, unix.Mkfifo(name, 0))
				want = false
			case "file":
				must(t, os.WriteFile(name, nil, 0))
				want = want && mode&4 != 0 && mine&4 != 0 && (mode&0o111 == 0 || mode&1 != 0)
			case "directory":
				must(t, errors.Join(os.Mkdir(name, 0), os.Symlink(".", name+"/entry")))
				dirs, want = append(dirs, name), want && mode&5 == 5 && mine&5 == 5
			}
			must(t, errors.Join(os.Chown(name, uid, gid), unix.Chmod(name, mode)))
		}
		err := resolveUnmapped(t, Settings{}, supervisor.Scratch{Dir: dirs[0], ReadOnly: true})
		if (err == nil) != want || err != nil && problem.Of(err).GetReason() != problem.Unsupported {
			r.Fatalf("mounted should be %v: %v", want, err)
		}
	})
}

func TestI7AnUnmappedSourceCannotGetFilesOfTheSandboxsIDs(t *testing.T) {
	dir, deep := myDirectory(t), myDirectory(t)
	must(t, errors.Join(os.Mkdir(dir+"/below", 0o755), os.Chmod(dir+"/below", 0o755)))
	for level, name := 0, deep; level <= maxDepth; level++ {
		name += "/d"
		must(t, errors.Join(os.Mkdir(name, 0o755), os.Chmod(name, 0o755)))
	}
	readOnly := supervisor.Scratch{Dir: dir, ReadOnly: true}
	for name, c := range map[string]struct {
		settings Settings
		mount    supervisor.Scratch
		why      string
	}{
		"my own account":   {Settings{Account: Account{me, me, []int{myGroup}}, Volumes: []string{deep}}, readOnly, ""},
		"writable":         {Settings{}, supervisor.Scratch{Dir: dir}, "it is writable"},
		"another user":     {Settings{Account: Account{UID: stranger}}, readOnly, "your project"},
		"another group":    {Settings{Account: Account{GID: stranger}}, readOnly, "your project"},
		"a further group":  {Settings{Account: Account{Groups: []int{myGroup, stranger}}}, readOnly, "your project"},
		"in a volume":      {Settings{Volumes: []string{filepath.Dir(dir)}}, readOnly, "writable volume"},
		"above a volume":   {Settings{Volumes: []string{deep, dir + "/below"}}, readOnly, "writable volume"},
		"with a deep tree": {Settings{}, supervisor.Scratch{Dir: deep, ReadOnly: true}, "levels"},
	} {
		err := resolveUnmapped(t, c.settings, c.mount)
		if c.why == "" && err == nil {
			continue
		}
		if c.why == "" || err == nil || !strings.Contains(err.Error(), c.why) || !strings.Contains(err.Error(), "Linux 5.12") {
			t.Errorf("%s: %v; want %q", name, err, c.why)
		}
	}
}
