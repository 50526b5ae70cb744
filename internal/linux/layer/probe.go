package layer

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/userns"
)

// Options say what Probe may choose.
type Options struct {
	// Shim is the path of runnerd-shim. Dir is a directory on the file system of the roots.
	Shim, Dir string
	// Method is the only method to try. "": the best that works.
	Method Method
	// Sharing is the only kind to try. "": the best that works.
	Sharing Sharing
	// Single forces one id.
	Single bool
	// FirstID is the first host id of a root daemon's range.
	FirstID int
	// IDCount is Host.IDCount, if the daemon has that many ids.
	IDCount int
}

// Probe finds the ids and the method that work in o.Dir, by using them.
func Probe(ctx context.Context, o Options) (Host, error) {
	methods := []Method{Overlay, FUSE, Copy}
	if o.Method != "" {
		methods = []Method{o.Method}
	}
	if os.Geteuid() == 0 && o.FirstID <= 0 {
		return Host{}, errors.New("a root daemon needs a first id above 0")
	}
	var failures []error
	for _, ids := range o.candidates() {
		for _, method := range methods {
			h := Host{Method: method, IDs: ids, Shim: o.Shim, Privileged: os.Geteuid() == 0}
			if h.Privileged && ids.Ranged() && o.IDCount > 0 && isMapped(o.FirstID, o.IDCount) {
				h.IDCount = o.IDCount
			}
			var err error
			if method == FUSE {
				h.FUSEProgram, err = exec.LookPath("fuse-overlayfs")
			}
			if err == nil {
				err = h.try(ctx, o.Dir)
			}
			if err == nil {
				return h.withSharing(ctx, o)
			}
			failures = append(failures, fmt.Errorf("%s: %w", method, err))
		}
	}
	return Host{}, errors.Join(failures[len(failures)-len(methods):]...)
}

// isMapped reports whether the daemon has a range of ids. In a container it may not.
func isMapped(first, count int) bool {
	contains := func(file string) bool {
		text, _ := os.ReadFile(file)
		return slices.ContainsFunc(userns.ParseMap(string(text)), func(r userns.Range) bool { return r.Inside <= first && first+count <= r.Inside+r.Count })
	}
	return contains("/proc/self/uid_map") && contains("/proc/self/gid_map")
}

// candidates returns the mappings to try, best first.
func (o Options) candidates() []userns.IDs {
	single := userns.Single()
	ranged, ok := userns.From(o.FirstID), true
	if os.Geteuid() == 0 {
		one := []userns.Range{{Host: o.FirstID, Count: 1}}
		single = userns.IDs{UIDs: one, GIDs: one}
	} else {
		ranged, ok = SubordinateIDs()
	}
	if o.Single || !ok {
		return []userns.IDs{single}
	}
	return []userns.IDs{ranged, single}
}

// SubordinateIDs maps root to the calling user, and the other ids to the user's subuid range.
func SubordinateIDs() (userns.IDs, bool) {
	// Without cgo, a user from LDAP is known only through the environment.
	names := []string{strconv.Itoa(os.Getuid()), os.Getenv("USER")}
	if u, err := user.LookupId(names[0]); err == nil {
		names[1] = u.Username
	}
	ids := userns.Single()
	uids, _ := os.ReadFile("/etc/subuid")
	gids, _ := os.ReadFile("/etc/subgid")
	uid, gid := firstSubordinate(string(uids), names), firstSubordinate(string(gids), names)
	ids.UIDs = append(ids.UIDs, userns.Range{Inside: 1, Host: uid, Count: userns.Size - 1})
	ids.GIDs = append(ids.GIDs, userns.Range{Inside: 1, Host: gid, Count: userns.Size - 1})
	ids.NewUIDMap, _ = exec.LookPath("newuidmap")
	ids.NewGIDMap, _ = exec.LookPath("newgidmap")
	return ids, uid > 0 && gid > 0 && ids.NewUIDMap != "" && ids.NewGIDMap != ""
}

// firstSubordinate returns the start of a range in subuid(5) that is large enough, or 0.
func firstSubordinate(table string, names []string) int {
	for line := range strings.Lines(table) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if len(fields) != 3 || fields[0] == "" || !slices.Contains(names, fields[0]) {
			continue
		}
		first, err := strconv.ParseUint(fields[1], 10, 32)
		if count, _ := strconv.Atoi(fields[2]); err == nil && count >= userns.Size-1 {
			return int(first)
		}
	}
	return 0
}

func (h Host) try(ctx context.Context, parent string) error {
	dir, err := os.MkdirTemp(parent, "probe-")
	if err != nil {
		return err
	}
	r := Root{Host: h, Dir: dir}
	if _, err = r.Create(ctx); err == nil {
		_, err = job{Op: opProbe, Root: r}.run(ctx, nil, nil)
	}
	return errors.Join(err, r.Remove(context.WithoutCancel(ctx)))
}

// probe mounts two small layers and changes them. The mount ends with the helper.
func (j job) probe() error {
	runtime.LockOSThread()
	r := j.Root
	r.Lower = []string{filepath.Join(r.Dir, "top"), filepath.Join(r.Dir, "base")}
	uid, gid := j.Owners.onDisk(userns.Size-1, userns.Size-1)
	if err := errors.Join(unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""), unix.Chdir(r.Dir)); err != nil {
		return fmt.Errorf("make a mount namespace: %w", err)
	}
	for _, dir := range []string{"base/deleted", "base/opaque/old", "base/replaced/old", "top/opaque"} {
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, uid, gid)); err != nil {
			return err
		}
	}
	if err := j.shareProbeFile(r.Lower[0]); err != nil || r.Method == Copy {
		return err
	}
	if err := errors.Join(r.whiteout("top/.wh.deleted"), r.whiteout("top/opaque/"+opaqueMarker)); err != nil {
		return fmt.Errorf("write a whiteout: %w", err)
	}
	// Unmounting would otherwise sync the whole file system. Linux has "volatile" since 5.10.
	if r.Method != Overlay || r.mount(",volatile") != nil {
		if err := r.Mount(); err != nil {
			return err
		}
	}
	if err := errors.Join(os.RemoveAll("root/replaced"), os.Mkdir("root/replaced", 0o755), os.Chown("root/replaced", uid, gid)); err != nil {
		return err
	}
	for _, name := range []string{"root/deleted", "root/opaque/old", "root/replaced/old"} {
		if _, err := os.Lstat(name); !errors.Is(err, os.ErrNotExist) {
			return errors.New("deleted files stay visible")
		}
	}
	return r.checkProbeFile()
}
