package instancestate

import (
	"errors"
	"fmt"
	"time"

	"skerry.internal/internal/api/resources"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/healthcheck"
	"skerry.internal/sandbox/supervisor"
)

// An instance that is over its limit may add this much, so that it can start and delete files.
const (
	OverrunBytes   = 1 << 20
	OverrunEntries = 1000
)

// ErrFilesLost says that the writable layer no longer exists.
var ErrFilesLost = errors.New("its files are missing on the runner")

// Size is an amount of disk space.
type Size struct {
	Bytes   int64 `json:"bytes"`
	Entries int64 `json:"entries"`
}

// Plus returns the sum.
func (s Size) Plus(other Size) Size { return Size{s.Bytes + other.Bytes, s.Entries + other.Entries} }

// Planned has what the image decides. It precedes the layer, whose removal needs the owners in it.
type Planned struct {
	Instance *live.Instance
	Cwd      string
	Check    *healthcheck.Check
	Argv     []string
	Stop     supervisor.MainStop
	// Unpacking is a part of the time since PullBegan.
	Unpacking time.Duration
	// These are for the status.
	ImageID, User, RootMode, Layer string
	MountedImageIDs                map[string]string
}

func (e Planned) apply(t *transition) error {
	t.Launch.Instance, t.Launch.Cwd = e.Instance, e.Cwd
	t.Check = e.Check
	t.lap(&t.Run.watch.pull)
	t.Run.watch.unpack = e.Unpacking
	t.Main.Argv, t.Main.Stop = e.Argv, e.Stop
	s := t.Status
	s.ImageId, s.Workdir, s.User = e.ImageID, e.Cwd, e.User
	s.RootMode, s.Layer, s.Emulated = e.RootMode, e.Layer, e.Instance.Emulated
	s.MountedImageIds = e.MountedImageIDs
	return nil
}

// LayerCreated reports that the writable layer exists.
type LayerCreated struct{ Copied Size }

func (e LayerCreated) apply(t *transition) error {
	t.Created, t.FirstRun, t.Copied = true, true, e.Copied
	t.lap(&t.Run.watch.boot)
	return nil
}

// Reopened has the root of an earlier run, with the current place of its image.
type Reopened struct{ Root layer.Root }

func (e Reopened) apply(t *transition) error {
	in, box := *t.Launch.Instance, *t.Launch.Instance.Sandbox
	box.Root = e.Root
	in.Sandbox = &box
	t.Launch.Instance = &in
	return nil
}

// ImageWaited has the time for which the run has waited for the files of its image so far.
type ImageWaited struct{ Total time.Duration }

func (e ImageWaited) apply(t *transition) error {
	if t.Live() {
		t.Status.ImageWaitMs = uint64(e.Total.Milliseconds())
	}
	return nil
}

// Imported shows an instance that was hidden while its files arrived from another runner.
type Imported struct{ ImageID string }

func (e Imported) apply(t *transition) error {
	t.Deleting, t.FirstRun = false, false // a failed resume must keep the files that it brought
	t.Status.ImageId, t.Status.DiskBytes = e.ImageID, 0
	t.do(Save)
	return nil
}

// Measured has the result of a walk.
type Measured struct {
	// Bytes is the size of the layer. Used adds the volumes that the instance can write to.
	Bytes       int64
	Used, Limit Size
	// StoppedForSize is set for the walk that follows such a stop.
	StoppedForSize bool
}

func (e Measured) apply(t *transition) error {
	if !t.Created || t.Deleting {
		return nil
	}
	if e.StoppedForSize || !t.Live() && t.Status.DiskBytes != uint64(e.Bytes) {
		t.do(Save)
	}
	t.Status.DiskBytes = uint64(e.Bytes)
	switch most := e.Used.Plus(Size{OverrunBytes, OverrunEntries}); {
	case e.StoppedForSize:
		t.Allowed = most
	case e.Used.Bytes <= e.Limit.Bytes && e.Used.Entries <= e.Limit.Entries:
		t.Allowed = Size{}
	case !t.Live():
		t.Allowed = most
	default:
		t.Allowed = Size{min(t.Allowed.Bytes, most.Bytes), min(t.Allowed.Entries, most.Entries)}
	}
	return nil
}

// Excess describes the limit that the instance has passed, or returns "".
func (r *Record) Excess(used, limit Size) string {
	switch {
	case used.Bytes > max(limit.Bytes, r.Allowed.Bytes):
		return fmt.Sprintf("its files took %s, over its disk limit of %s", resources.Size(used.Bytes), resources.Size(limit.Bytes))
	case used.Entries > max(limit.Entries, r.Allowed.Entries):
		return fmt.Sprintf("it had %d files, over the limit of %d", used.Entries, limit.Entries)
	}
	return ""
}
