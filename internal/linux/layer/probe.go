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

	"skerry.internal/internal/linux/hostprobe"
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
// An inconclusive attempt never selects a fallback; see hostprobe.Run.
func Probe(ctx context.Context, o Options) (Host, error) { return hostprobe.Run(ctx, o.probe) }

func (o Options) probe(ctx context.Context) (Host, error) {
	methods := []Method{Overlay, FUSE, Copy}
	if o.Method != "" {
		methods = []Method{o.Method}
	}
	if os.Geteuid() == 0 && o.FirstID <= 0 {
		return Host{}, errors.New("a root daemon needs a first id above 0")
	}
	candidates, err := o.candidates()
	if err != nil {
		return Host{}, err
	}
	mapped, err := isMapped(o.FirstID, o.IDCount)
	if err != nil {
		return Host{}, err
	}
	var failures []error
	for _, ids := range candidates {
		for _, method := range methods {
			h := Host{Method: method, IDs: ids, Shim: o.Shim, Privileged: os.Geteuid() == 0}
			if h.Privileged && ids.Ranged() && o.IDCount > 0 && mapped {
				h.IDCount = o.IDCount
			}
			var err error
			if method == FUSE {
				h.FUSEProgram, err = exec.LookPath("fuse-overlayfs")
			}
			if err == nil {
				err = Root{Host: h}.try(ctx, o.Dir)
			}
			if err == nil {
				return h.withSharing(ctx, o)
			}
			if hostprobe.Inconclusive(err) {
				return Host{}, fmt.Errorf("%s: %w", method, err)
			}
			failures = append(failures, fmt.Errorf("%s: %w", method, err))
		}
	}
	return Host{}, errors.Join(failures[len(failures)-len(methods):]...)
}

// isMapped reports whether the daemon has a range of ids. In a container it may not.
func isMapped(first, count int) (bool, error) {
	covers := func(r userns.Range) bool { return r.Inside <= first && first+count <= r.Inside+r.Count }
	for _, file := range []string{"/proc/self/uid_map", "/proc/self/gid_map"} {
		text, err := os.ReadFile(file)
		if hostprobe.Inconclusive(err) {
			return false, err
		}
		if !slices.ContainsFunc(userns.ParseMap(string(text)), covers) {
			return false, nil
		}
	}
	return true, nil
}

// candidates returns the mappings to try, best first.
func (o Options) candidates() (_ []userns.IDs, err error) {
	single := userns.Single()
	ranged, ok := userns.From(o.FirstID), true
	if os.Geteuid() == 0 {
		one := []userns.Range{{Host: o.FirstID, Count: 1}}
		single = userns.IDs{UIDs: one, GIDs: one}
	} else {
		ranged, ok, err = SubordinateIDs()
	}
	if o.Single || !ok {
		return []userns.IDs{single}, err
	}
	return []userns.IDs{ranged, single}, nil
}

// SubordinateIDs maps root to the calling user, and the other ids to the user's subuid range.
// It returns an error only if it cannot determine whether there is a range.
func SubordinateIDs() (userns.IDs, bool, error) {
	// Without cgo, a user from LDAP is known only through the environment.
	names := []string{strconv.Itoa(os.Getuid()), os.Getenv("USER")}
	u, userErr := user.LookupId(names[0])
	if userErr == nil {
		names[1] = u.Username
	}
	ids := userns.Single()
	uids, uidErr := os.ReadFile("/etc/subuid")
	gids, gidErr := os.ReadFile("/etc/subgid")
	if err := errors.Join(userErr, uidErr, gidErr); hostprobe.Inconclusive(err) {
		return ids, false, err
	}
	uid, gid := firstSubordinate(string(uids), names), firstSubordinate(string(gids), names)
	ids.UIDs = append(ids.UIDs, userns.Range{Inside: 1, Host: uid, Count: userns.Size - 1})
	ids.GIDs = append(ids.GIDs, userns.Range{Inside: 1, Host: gid, Count: userns.Size - 1})
	ids.NewUIDMap, _ = exec.LookPath("newuidmap")
	ids.NewGIDMap, _ = exec.LookPath("newgidmap")
	return ids, uid > 0 && gid > 0 && ids.NewUIDMap != "" && ids.NewGIDMap != "", nil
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

func (r Root) try(ctx context.Context, parent string) error {
	dir, err := os.MkdirTemp(parent, "probe-")
	if err != nil {
		return err
	}
	r.Dir = dir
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
	if r.OnDemand != nil {
		return r.probeOnDemand()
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
	if err := r.mountForProbe(); err != nil {
		return err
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

// mountForProbe keeps the unmount from syncing the whole file system. Linux has "volatile" since 5.10.
func (r Root) mountForProbe() error {
	if r.Method == Overlay && r.mount(",volatile") == nil {
		return nil
	}
	return r.Mount()
}
