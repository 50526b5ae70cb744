package instances

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/linux/bindcopy"
	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/groupspec"
	"skerry.internal/runnerd/internal/live"
)

// copyGrace is how long a stopped instance waits for its client's next call to save its copies.
const copyGrace = 30 * time.Second

// copyState is the part of an instance's record about its copies.
type copyState struct {
	// Held keeps the sandbox from starting.
	Held bool `json:"held,omitempty"`
	// Unsaved says that it may have changes that its client lacks.
	Unsaved bool `json:"unsaved,omitempty"`

	// calls are in flight, and used is when the last one or the last run ended.
	calls int
	used  time.Time
}

// saving reports whether a client is copying the changes back, which a drain and an idle pilot wait for.
func (s copyState) saving() bool {
	return s.Unsaved && (s.calls > 0 || time.Since(s.used) < copyGrace)
}

func (v *volume) isCopy() bool { return strings.HasPrefix(v.name, groupspec.CopyPrefix) }

// identityFile has a copy's ID. Its time is part of the epoch, because that can change on a full disk.
func (v *volume) identityFile() string { return filepath.Join(v.dir, "identity") }

// Copies are an instance's volumes that hold copies of a client's files. They are accessible in any of its states.
type Copies struct{ Of *Instance }

func (c Copies) open(ctx context.Context, name string) (*volume, error) {
	i := slices.IndexFunc(c.Of.volumes, func(v *volume) bool { return v.name == groupspec.CopyPrefix+name })
	if i < 0 {
		return nil, problem.Invalid("copy", "use the namedVolume of a mount that has copy set", "the instance mounts no copy %.64q", name)
	}
	v := c.Of.volumes[i]
	if err := v.create(ctx); err != nil {
		return nil, err
	}
	return v, NamedVolumes{v.m}.persist(v)
}

// Identify describes a copy.
func (c Copies) Identify(ctx context.Context, name string) (none bindcopy.Identity, _ error) {
	v, err := c.open(ctx, name)
	if err != nil {
		return none, err
	}
	v.identifying.Lock()
	defer v.identifying.Unlock()
	id, err := os.ReadFile(v.identityFile())
	if errors.Is(err, os.ErrNotExist) {
		id = []byte(rand.Text())
		err = atomicfile.Write(v.identityFile(), id, 0o600)
	}
	if err != nil {
		return none, err
	}
	info, err := os.Stat(v.identityFile())
	if err != nil {
		return none, err
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return bindcopy.Identity{ID: string(id), Epoch: fmt.Sprintf("%.13s-%d", boot, info.ModTime().UnixNano())}, err
}

// Access runs an operation on a copy.
func (c Copies) Access(ctx context.Context, name string, op layer.CopyOp, in io.Reader, out io.Writer) error {
	x := c.Of
	v, err := c.open(ctx, name)
	if err != nil {
		return err
	}
	root, err := x.m.openVolume(ctx, v.dir)
	if err != nil {
		return err
	}
	x.update(func() { x.Copies.calls++ })
	err = root.AccessCopy(ctx, op, in, out)
	x.update(func() { x.Copies.calls, x.Copies.used = x.Copies.calls-1, time.Now() })
	if op == layer.ApplyCopy { // no process of an instance has written this
		v.measure(x.m.ctx)
	}
	if failure, ok := errors.AsType[*layer.Error](err); ok {
		return fileProblem(1, instancefs.Failure{Errno: failure.Errno, Message: failure.Text})
	}
	if err != nil {
		return err
	}
	// The files of a volume that was being deleted must not look as if a process had removed them.
	_, err = x.m.Find(x.agent, x.id)
	return err
}

// MarkSaved lets a stopped instance move without its copies.
func (c Copies) MarkSaved(ctx context.Context) error {
	x := c.Of
	x.update(func() { x.Copies.Unsaved = x.Copies.Unsaved && x.run != nil })
	return x.save(ctx)
}

// awaitRelease returns when the sandbox may mount the copies.
func (c Copies) awaitRelease(ctx context.Context, r *run) error {
	x := c.Of
	for {
		var state copyState
		var timeout time.Duration
		x.update(func() { state, timeout = x.Copies, x.Launch.Timeout })
		if !state.Held {
			break
		}
		x.update(func() { x.status.Detail = "waiting for its client's files" })
		select {
		case <-r.released:
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(timeout):
			x.update(func() { state = x.Copies })
			if state.calls == 0 {
				return &live.RefusedError{Detail: timeoutPassed}
			}
		}
	}
	x.update(func() {
		x.Copies.Unsaved = slices.ContainsFunc(x.volumes, func(v *volume) bool { return v.isCopy() && v.users[x] })
	})
	return nil
}

// release needs the Manager's lock.
func (c Copies) release() {
	x := c.Of
	if x.Copies.Held && x.run != nil {
		close(x.run.released)
	}
	x.Copies.Held = false
}

// endRun starts a new epoch after a run whose end nobody saw.
func (c Copies) endRun(lost bool) {
	c.Of.update(func() { c.Of.Copies.used = time.Now() })
	for _, v := range c.Of.volumes {
		if lost && v.isCopy() {
			_ = os.Chtimes(v.identityFile(), time.Time{}, time.Now()) // without the file, the copy gets a new ID
		}
	}
}

// awaitSaved returns an error if a move would lose changes.
func (c Copies) awaitSaved(ctx context.Context) error {
	for {
		var state copyState
		c.Of.update(func() { state = c.Of.Copies })
		if !state.Unsaved {
			return nil
		}
		if !state.saving() || !pause.For(ctx, watchEvery/10) {
			return problem.New(connect.CodeFailedPrecondition, problem.WorkspaceBusy, "run docker wait for its container, or delete it",
				"instance %s has bind mounts that were not copied back", c.Of.id)
		}
	}
}

// dropCopies deletes the copies that no instance mounts.
func (n NamedVolumes) dropCopies() {
	var retired []string
	n.m.mu.Lock()
	for key, v := range n.m.named {
		if !v.isCopy() || len(v.users) > 0 {
			continue
		}
		dir := filepath.Join(n.dir(v.agent), deletedPrefix+rand.Text())
		if err := os.Rename(v.dir, dir); err == nil || errors.Is(err, os.ErrNotExist) { // or else the next call tries again
			delete(n.m.named, key)
			retired = append(retired, dir)
		}
	}
	n.m.mu.Unlock()
	n.removeRetired(retired)
}
