package imagefiles

import (
	"encoding/gob"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/ondemand"
)

// order describes one sandbox.
type order struct {
	Root layer.Root
	// Flat is the directory of a read-only root, or "".
	Flat string
	// Changes seeds the changes to a writable root. 0 makes none.
	Changes int
}

// listing has the properties of each path.
type listing map[string]map[string]string

// sight is what a sandbox has seen.
type sight struct{ Before, Calls, After listing }

// recent stands for the time of an unpacking or a change.
const recent = "recent"

func timeText(t time.Time) string {
	if time.Since(t).Abs() < 24*time.Hour {
		return recent
	}
	return t.UTC().String()
}

// mountAndVisit mounts a root as the supervisor does. The server's socket is its standard input.
func mountAndVisit(args []string) error {
	runtime.LockOSThread()
	var o order
	if err := json.Unmarshal([]byte(args[0]), &o); err != nil {
		return err
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	if spec := o.Root.OnDemand; spec != nil {
		if err := ondemand.Mount(os.Stdin, ondemand.Device, spec.Dir); err != nil {
			return err
		}
	}
	dir := o.Flat
	if dir == "" {
		dir = o.Root.Path()
		if err := o.Root.Mount(); err != nil {
			return err
		}
	}
	if err := os.Chdir(dir); err != nil {
		return err
	}
	if o.Flat != "" || !o.Root.Privileged {
		return visit(args)
	}
	cmd := exec.Command("/proc/self/exe", "visit", args[0])
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = os.Stdout, os.Stderr, &syscall.SysProcAttr{}
	o.Root.AllIDs().Apply(cmd.SysProcAttr)
	return cmd.Run()
}

// visit prints the sight of the working directory.
func visit(args []string) error {
	var o order
	if err := json.Unmarshal([]byte(args[0]), &o); err != nil {
		return err
	}
	s := sight{Before: list(), Calls: listing{}}
	for _, argv := range [][]string{{"bin/id", "-u"}, {"bin/grep", "CapEff", "/proc/self/status"}} {
		if s.Before[argv[0]] == nil || o.Flat == "" && o.Changes == 0 {
			continue
		}
		cmd := exec.Command(argv[0], argv[1:]...)
		if o.Flat != "" {
			runtime.LockOSThread()
			unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
			cmd.Args = []string{argv[0], "--version"}
		} else if o.Root.IDs.Ranged() {
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 5, Gid: 5, NoSetGroups: true}}
		}
		out, err := cmd.CombinedOutput()
		if err != nil {
			return fmt.Errorf("%s: %w: %s", argv, err, out)
		}
		s.Calls[argv[0]] = map[string]string{"output": string(out)}
	}
	if o.Changes != 0 {
		change(newGenerator(o.Changes, 0), s)
		s.After = list()
	}
	return gob.NewEncoder(os.Stdout).Encode(s)
}

func list() listing {
	l := listing{}
	var root unix.Stat_t
	unix.Lstat(".", &root)
	first := map[float64]string{} // as JavaScript compares inode numbers
	var walk func(name string, kind fs.FileMode)
	walk = func(name string, kind fs.FileMode) {
		var st unix.Stat_t
		err := unix.Lstat(name, &st)
		if err != nil && kind&fs.ModeCharDevice != 0 {
			return // the kernel lists the whiteouts of an unpacked directory that only one layer has
		}
		if first[float64(st.Ino)] == "" {
			first[float64(st.Ino)] = name
		}
		p := properties(name, &st)
		p["entry"] = fmt.Sprint(kind, err)
		p["same as"] = first[float64(st.Ino)]
		p["on the root's device"] = fmt.Sprint(st.Dev == root.Dev)
		p["inode below 2^63"] = fmt.Sprint(st.Ino < 1<<63)
		l[name] = p
		if kind.IsDir() {
			entries, err := os.ReadDir(name)
			p["readdir"] = fmt.Sprint(err, len(entries)-len(slices.CompactFunc(slices.Clone(entries), sameName)))
			for _, e := range entries {
				walk(path.Join(name, e.Name()), e.Type())
			}
		}
	}
	walk(".", fs.ModeDir)
	return l
}

func sameName(a, b fs.DirEntry) bool { return a.Name() == b.Name() }

func properties(name string, st *unix.Stat_t) map[string]string {
	p := map[string]string{"mode": fmt.Sprintf("%o", st.Mode), "owner": fmt.Sprint(st.Uid, st.Gid), "links": fmt.Sprint(st.Nlink),
		"time": timeText(time.Unix(st.Mtim.Unix())), "size": fmt.Sprint(st.Size), "rdev": fmt.Sprint(st.Rdev)}
	buf := make([]byte, 4096)
	n, err := unix.Llistxattr(name, buf)
	names := strings.Fields(strings.ReplaceAll(string(buf[:max(n, 0)]), "\x00", " "))
	slices.Sort(names)
	p["xattrs"] = fmt.Sprint(names, err)
	for _, attr := range append(names, "user.absent", "system.posix_acl_access") {
		n, err := unix.Lgetxattr(name, attr, buf)
		p[attr] = fmt.Sprintf("%x %v", buf[:max(n, 0)], err)
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFDIR:
		delete(p, "size") // each file system has its own
	case unix.S_IFLNK:
		p["target"] = fmt.Sprint(os.Readlink(name))
	case unix.S_IFREG:
		p["mapped"] = mapped(name, int(st.Size))
		content, err := os.ReadFile(name)
		p["content"] = fmt.Sprint(crc32.ChecksumIEEE(content), err)
	}
	return p
}

func mapped(name string, size int) string {
	fd, err := unix.Open(name, unix.O_RDONLY, 0)
	if err != nil {
		return err.Error()
	}
	defer unix.Close(fd)
	data, err := unix.Mmap(fd, 0, size, unix.PROT_READ, unix.MAP_SHARED)
	defer unix.Munmap(data)
	return fmt.Sprint(crc32.ChecksumIEEE(data), err, unix.Flock(fd, unix.LOCK_EX), unix.Fsync(fd))
}

// change records the result of each call. os.Root keeps the image's links from leading to the host.
func change(g generator, s sight) {
	root, err := os.OpenRoot(".")
	if err != nil {
		panic(err)
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(s.Before)), func(name string) bool {
		return name == "." || strings.HasPrefix(name, "large")
	})
	for i := range min(len(names), 25) {
		name, fresh := pick(g, names...), path.Join(path.Dir(pick(g, names...)), fmt.Sprint("new", i))
		opened := func(flags int, do func(*os.File) error) error {
			f, err := root.OpenFile(name, flags|unix.O_NONBLOCK, 0o644)
			if err != nil {
				return err
			}
			defer f.Close()
			return do(f)
		}
		calls := map[string]func() error{
			"chmod":  func() error { return root.Chmod(name, 0o751) },
			"chown":  func() error { return root.Lchown(name, 0, 0) },
			"touch":  func() error { return root.Chtimes(name, time.Unix(5, 6), time.Unix(7, 8)) },
			"rename": func() error { return root.Rename(name, fresh) },
			"link":   func() error { return root.Link(name, fresh) },
			"remove": func() error { return root.RemoveAll(name) },
			"mkdir": func() error {
				root.RemoveAll(name)
				return root.Mkdir(name, 0o755)
			},
			"create": func() error { return root.WriteFile(fresh, []byte("new"), 0o644) },
			"resize": func() error { return opened(os.O_WRONLY, func(f *os.File) error { return f.Truncate(5000) }) },
			"setxattr": func() error {
				return opened(os.O_RDONLY, func(f *os.File) error { return unix.Fsetxattr(int(f.Fd()), "user.new", []byte("1"), 0) })
			},
		}
		call := pick(g, slices.Sorted(maps.Keys(calls))...)
		s.Calls[fmt.Sprint(i, " ", name)] = map[string]string{call: fmt.Sprint(calls[call]())}
	}
}
