package sandbox

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/linux/hostprobe"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/internal/linux/userns"
	"skerry.internal/sandbox/supervisor"
)

// maxFamilies limits the descriptors of namespaces. Further families get none.
const maxFamilies = 1024

// families has a user namespace for each family's sandboxes. The kernel charges inotify to the
// user who made a namespace, so the sandboxes of a daemon that is not root share that user's
// limits. A namespace between them limits all that is below it.
//
// Sandboxes outlive the daemon, and keep their family's namespace alive. The next daemon adopts
// it from one of them, because a second namespace would give the family a second share.
type families struct {
	mu     sync.Mutex
	byName map[string]family
	// survivors are the directories of the sandboxes that had not ended when this daemon started.
	survivors []string
}

// family is the zero value if the host cannot make or enter the namespace.
type family struct {
	namespace *os.File
	nsenter   string
	ranged    bool
	// key is the result of familyKey.
	key string
}

func (f family) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), f.namespace.Fd()) }

// enter makes a sandbox start below its family's namespace. One that joins another is there already.
func (all *families) enter(spec *supervisor.Spec, name string) error {
	if name == "" || os.Getuid() == 0 || spec.Join != "" || spec.Launch != "" {
		return nil
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	f, known := all.byName[name]
	if !known && len(all.byName) < maxFamilies {
		var err error
		f, err = hostprobe.Run(context.Background(), func(ctx context.Context) (family, error) { return all.open(ctx, name) })
		if err != nil {
			return fmt.Errorf("create the agent's user namespace: %w", err)
		}
		all.byName[name] = f
	}
	if f.namespace != nil && (f.ranged || spec.Root == nil || !spec.Root.IDs.Ranged()) {
		spec.UserNamespace, spec.Nsenter = f.path(), f.nsenter
		spec.Family = f.key
	}
	return nil
}

// AdoptFamilies makes each family's new sandboxes share their inotify limits with those that an earlier
// daemon left running. dirs may be any supervisors' directories. It must be called before Command.
func (h *Host) AdoptFamilies(dirs []string) {
	if os.Getuid() == 0 {
		return
	}
	h.families.mu.Lock()
	defer h.families.mu.Unlock()
	for _, dir := range dirs {
		if _, ended, _ := supervisor.ReadExit(dir); !ended { // OpenFamily checks the others
			h.families.survivors = append(h.families.survivors, dir)
		}
	}
}

// familyKey includes the ids, because a namespace is of no use after the user's subordinate ids have changed.
func familyKey(name string, ids userns.IDs) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q", name, userns.MapText(ids.UIDs), userns.MapText(ids.GIDs))))
}

// open returns a family without a namespace if the host allows none. Its errors are inconclusive. mu is held.
func (all *families) open(ctx context.Context, name string) (family, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	ranged, ok, err := layer.SubordinateIDs()
	if err != nil {
		return family{}, err
	}
	candidates := []userns.IDs{userns.Single()}
	if ok {
		candidates = []userns.IDs{ranged, userns.Single()}
	}
	for _, ids := range candidates {
		f, err := all.try(ctx, name, ids)
		if err == nil || hostprobe.Inconclusive(err) {
			return f, err
		}
	}
	return family{}, nil
}

func (all *families) try(ctx context.Context, name string, ids userns.IDs) (family, error) {
	nsenter, err := exec.LookPath("nsenter")
	if err != nil {
		return family{}, err
	}
	key := familyKey(name, ids)
	namespace, err := all.namespace(ctx, key, ids)
	if err != nil {
		return family{}, err
	}
	f := family{namespace, nsenter, ids.Ranged(), key}
	_, err = exec.CommandContext(ctx, nsenter, "--preserve-credentials", "--user="+f.path(), "/bin/sh", "-c", ":").Output()
	if err != nil {
		_ = namespace.Close() // nothing uses it
		return family{}, err
	}
	return f, nil
}

// namespace adopts the namespace of a surviving sandbox with that key, or else creates one.
func (all *families) namespace(ctx context.Context, key string, ids userns.IDs) (*os.File, error) {
	for _, dir := range all.survivors {
		// Only a lack of resources is an error. A damaged directory must not leave all families without a namespace.
		namespace, err := supervisor.OpenFamily(dir, key)
		if namespace != nil {
			return namespace, nil
		}
		if err != nil && hostprobe.Inconclusive(err) {
			return nil, err
		}
	}
	limits, err := inotifyShare()
	if err != nil {
		return nil, err
	}
	return ids.Same().Limited(ctx, limits)
}

// inotifyShare returns what one family may use: three quarters of the user's instances and watches.
func inotifyShare() (map[string]int, error) {
	limits := map[string]int{}
	for _, kind := range []string{"instances", "watches"} {
		limit := 1 << 31
		// The second is lower if the daemon is in a namespace with a limit of its own.
		for _, file := range []string{"/proc/sys/fs/inotify/max_user_", "/proc/sys/user/max_inotify_"} {
			text, err := os.ReadFile(file + kind)
			if err != nil {
				return nil, err
			}
			n, err := strconv.Atoi(strings.TrimSpace(string(text)))
			if err != nil {
				return nil, err
			}
			limit = min(limit, n)
		}
		limits["max_inotify_"+kind] = limit - limit/4
	}
	return limits, nil
}

func (all *families) close() {
	all.mu.Lock()
	defer all.mu.Unlock()
	for _, f := range all.byName {
		_ = f.namespace.Close() // the sandboxes keep it
	}
	clear(all.byName)
}

// familyCgroup names the cgroup of a family's instances.
func familyCgroup(name string) string { return fmt.Sprintf("family-%.8x", sha256.Sum256([]byte(name))) }
