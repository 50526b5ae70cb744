package extras

import (
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"reflect"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func self() Owner { return Owner{os.Geteuid(), os.Getegid()} }

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, dir string) *Set {
	t.Helper()
	set, err := Read(t.Context(), Source{Dir: dir, Owner: self()})
	must(t, err)
	data, err := set.Encode()
	must(t, err)
	set, err = Decode(data)
	must(t, err)
	return set
}

func modeOf(t *testing.T, path string) uint32 {
	t.Helper()
	var st unix.Stat_t
	must(t, unix.Lstat(path, &st))
	return st.Mode &^ unix.S_IFMT
}

// rerunAsNobody reports whether it has run the test in a process without root.
func rerunAsNobody(t *testing.T) bool {
	t.Helper()
	if os.Geteuid() != 0 {
		return false
	}
	cmd := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^"+t.Name()+"$")
	cmd.Dir, cmd.Env = "/", []string{"TMPDIR=/tmp"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return true
}

func TestAnOrdinaryUserCarriesTheExtrasOfClosedEntries(t *testing.T) {
	if rerunAsNobody(t) {
		return
	}
	from, to := t.TempDir(), t.TempDir()
	for _, dir := range []string{from, to} {
		must(t, os.Mkdir(dir+"/closed", 0o700), os.WriteFile(dir+"/closed/file", nil, 0o600))
		t.Cleanup(func() { _ = os.Chmod(dir+"/closed", 0o700) })
	}
	for i := range 65 {
		must(t, unix.Setxattr(from+"/closed/file", "user."+string(rune('0'+i)), []byte{1}, 0))
	}
	must(t, unix.Mkfifo(from+"/closed/fifo", 0), unix.Chmod(from+"/closed/file", 0o4000), unix.Chmod(from+"/closed", 0o1000))
	must(t, unix.Chmod(to+"/closed/file", 0), unix.Chmod(to+"/closed", 0))

	want := read(t, from)
	if children := want.Root.Children; want.Lacks != "" || len(children) != 1 || len(children[0].Children) != 2 {
		t.Fatalf("read %+v", want)
	}
	if lacks := want.Apply(to, self()); lacks != "" {
		t.Fatal(lacks)
	}
	if got := read(t, to); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for _, dir := range []string{from, to} {
		if mode := modeOf(t, dir+"/closed"); mode != 0o1000 {
			t.Errorf("the directory has mode %o", mode)
		}
		must(t, unix.Chmod(dir+"/closed", 0o1700))
		if mode := modeOf(t, dir+"/closed/file"); mode != 0o4000 {
			t.Errorf("the file has mode %o", mode)
		}
	}
	want.ClearBits(to)
	if dir, file := modeOf(t, to+"/closed"), modeOf(t, to+"/closed/file"); dir != 0o700 || file != 0 {
		t.Errorf("ClearBits left the modes %o and %o", dir, file)
	}
}

func TestAnACLFollowsTheOwnerUnlessItNamesOthers(t *testing.T) {
	rules := acl{{1, 7}, {tagNamedUser, 5}, {4, 0}, {tagNamedGroup, 1}, {0x10, 5}, {0x20, 0}}
	value := rules.encode(Owner{1001, 1002})
	moved := parseACL(value, Owner{1001, 1002}).encode(Owner{7, 8})
	if user, group := binary.LittleEndian.Uint32(moved[16:]), binary.LittleEndian.Uint32(moved[32:]); user != 7 || group != 8 {
		t.Errorf("it names %d:%d", user, group)
	}
	for _, other := range []Owner{{1, 1002}, {1001, 1}} {
		if got := parseACL(value, other); got != nil {
			t.Errorf("%v keeps %v", other, got)
		}
	}
}

func TestWhatCannotBeCarriedIsNamed(t *testing.T) {
	from := t.TempDir()
	must(t, unix.Mkfifo(from+"/a", 0o600), os.Link(from+"/a", from+"/b"))
	if lacks := read(t, from).Apply(t.TempDir(), self()); lacks != `"a" (the hard links of a FIFO)` {
		t.Errorf("it lacks %s", lacks)
	}
}

func TestAMalformedSetChangesNothingOutsideTheDirectory(t *testing.T) {
	fifo := &special{Mode: unix.S_IFIFO | 0o600}
	inside := []entry{{Name: []byte("fifo"), Special: fifo}}
	for name, e := range map[string]entry{
		"parent":            {Name: []byte(".."), Bits: unix.S_ISVTX, Children: inside},
		"path":              {Name: []byte("../fifo"), Special: fifo},
		"symlink":           {Name: []byte("link"), Bits: unix.S_ISVTX},
		"below a symlink":   {Name: []byte("link"), Children: inside},
		"over a symlink":    {Name: []byte("link"), Special: fifo},
		"block device":      {Name: []byte("disk"), Special: &special{Mode: unix.S_IFBLK}},
		"system attributes": {Name: []byte("file"), Attributes: []attribute{{Name: []byte("trusted.key")}}},
	} {
		t.Run(name, func(t *testing.T) {
			outside := t.TempDir()
			dir, mode := outside+"/tree", modeOf(t, outside)
			must(t, os.Mkdir(dir, 0o700), os.Symlink("..", dir+"/link"), os.WriteFile(dir+"/file", nil, 0o600))
			set := Set{Root: entry{Children: []entry{e}}}
			if lacks := set.Apply(dir, self()); !strings.Contains(lacks, "malformed") {
				t.Errorf("it lacks %q", lacks)
			}
			if names, _ := os.ReadDir(outside); len(names) != 1 || modeOf(t, outside) != mode {
				t.Errorf("outside: %v, mode %o", names, modeOf(t, outside))
			}
		})
	}
}

func TestAnUnknownVersionIsRefused(t *testing.T) {
	if _, err := Decode([]byte(`{"version": 2}`)); err == nil {
		t.Error("it was decoded")
	}
}
