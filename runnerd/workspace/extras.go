package workspace

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/proto/problem"
	"skerry.internal/runnerd/internal/files/extras"
	"skerry.internal/runnerd/internal/files/homelimits"
)

// extrasName is the file beside the tree that has the last result of Extras.
const extrasName = "extras.json"

// Arrival says how a workspace that another runner has handed over is restored.
type Arrival struct {
	// Extras is the result of Extras on that runner, or nil.
	Extras []byte
	// Visit says that a visit begins or ends, so the restored directory is compared with its snapshot.
	Visit bool
	// Exact makes the adoption fail if the directory lacks anything that it had there.
	Exact bool
}

// Extras returns what the directory has beyond the head, such as FIFOs and ACLs, for an Arrival.
// The workspace must be fenced and idle. It returns nil if they are unknown.
//
// The result is saved, because a workspace that returns to this runner replaces the directory, and may then ask again.
func (w *Workspace) Extras(ctx context.Context) ([]byte, error) {
	commit := w.Head().Commit.String()
	if saved := w.savedExtras(); saved != nil && saved.Commit == commit {
		return saved.Encode()
	}
	set, err := w.readExtras(ctx, commit)
	if set == nil || err != nil {
		return nil, err
	}
	set.ChangeTimes = w.changeTimesToCarry(ctx)
	set.LeftAtHome, err = w.usageToCarry()
	if err != nil {
		return nil, fmt.Errorf("measure the persistent home: %w", err)
	}
	data, err := set.Encode()
	if err != nil {
		return nil, err
	}
	if err := atomicfile.Write(w.extrasFile(), data, 0o600); err != nil { // a full disk must not stop a move
		w.manager.log.Warn("special files and attributes not saved", "workspace", w.ID, "err", err)
	}
	return data, nil
}

// readExtras returns nil if the extras are unknown.
func (w *Workspace) readExtras(ctx context.Context, commit string) (*extras.Set, error) {
	switch {
	case w.aside.Load():
		return nil, nil
	case w.Shown():
		return extras.Read(ctx, extras.Source{Dir: w.Tree(), Owner: w.hostOwner(), Commit: commit, Plain: w.plain.Load()})
	case w.idle.dormant.Load(): // a directory with extras is never dropped
		return extras.None(commit), nil
	}
	return nil, nil
}

// extrasFile is the same for all epochs of the workspace.
func (w *Workspace) extrasFile() string { return filepath.Join(w.manager.dir, w.ID, extrasName) }

// savedExtras returns the extras that the directory had when the workspace last left, or nil.
func (w *Workspace) savedExtras() *extras.Set {
	data, err := os.ReadFile(w.extrasFile())
	if err != nil {
		return nil
	}
	set, _ := extras.Decode(data) // a damaged file counts as missing
	return set
}

func (w *Workspace) hostOwner() extras.Owner {
	if uid, gid := w.Owner(); uid >= 0 {
		return extras.Owner{UID: uid, GID: gid}
	}
	return extras.Owner{UID: os.Geteuid(), GID: os.Getegid()}
}

// restoreArrived restores another runner's commit with its extras. It describes the first thing that the directory lacks.
func (w *Workspace) restoreArrived(ctx context.Context, from cas.Commit, a Arrival) (lacks string, err error) {
	saved := w.savedExtras()
	if saved != nil {
		saved.ClearBits(w.Tree())
	}
	// A project quota that was lowered for an earlier visit could refuse the files.
	if err := w.setLeftAtHome(ctx, homelimits.Usage{}); err != nil {
		return "", err
	}
	if err := w.restoreAll(ctx, from.Tree); err != nil {
		return "", err
	}
	if a.Extras != nil {
		lacks = w.applyExtras(from, a.Extras)
	} else if saved != nil {
		lacks = w.applySaved(ctx, from, saved)
	}
	if lacks == "" && a.Visit {
		shot, err := w.dir.snapshot(ctx, w.manager.store, w.snapshotOptions(""))
		if err != nil {
			return "", err
		}
		w.manager.metrics.observe(shot)
		if lacks, err = extras.Compare(ctx, w.manager.store, from.Tree, shot.Tree); err != nil {
			return "", err
		}
	}
	if lacks != "" && a.Exact {
		return "", problem.New(connect.CodeFailedPrecondition, problem.SnapshotIncomplete, "remove that from the workspace, or use a runner with the same kind of file system",
			"the workspace would lose %s", lacks)
	}
	if err := w.keepChangeTimes(from, a.Extras); err != nil {
		w.manager.log.Warn("change times not saved", "workspace", w.ID, "err", err)
	}
	return lacks, w.setLeftAtHome(ctx, broughtUsage(a.Extras))
}

func (w *Workspace) applyExtras(from cas.Commit, data []byte) (lacks string) {
	set, err := extras.Decode(data)
	if err != nil {
		return "its special files and attributes (" + err.Error() + ")"
	}
	if set.Commit != from.Digest.String() { // an earlier commit of the bundle's history
		return ""
	}
	return set.Apply(w.Tree(), w.hostOwner())
}

// applySaved gives a directory that was restored without a handover the extras that it had when
// it left this runner, as far as its entries are unchanged.
func (w *Workspace) applySaved(ctx context.Context, from cas.Commit, saved *extras.Set) (lacks string) {
	if saved.Empty() {
		return ""
	}
	set, err := w.carryOver(ctx, saved, from.Tree)
	if err != nil { // the files matter more
		w.manager.log.Warn("special files and attributes not restored", "workspace", w.ID, "err", err)
		return "its special files, ACLs, and set-id and sticky bits"
	}
	return set.Apply(w.Tree(), w.hostOwner())
}

func (w *Workspace) carryOver(ctx context.Context, saved *extras.Set, tree cas.Digest) (*extras.Set, error) {
	digest, err := cas.ParseDigest(saved.Commit)
	if err != nil {
		return nil, err
	}
	left, err := w.manager.store.ReadCommit(ctx, digest)
	if err != nil {
		return nil, err
	}
	return saved.CarryOver(ctx, w.manager.store, left.Tree, tree)
}

// chownTree gives the files to another owner. That alone would remove set-id bits, and leave the old owner in ACLs.
func (w *Workspace) chownTree(ctx context.Context, from, to extras.Owner) error {
	set, err := extras.Read(ctx, extras.Source{Dir: w.Tree(), Owner: from, Plain: w.plain.Load()})
	if err != nil {
		return err
	}
	if err := instancefs.Everything().Chown(w.Tree(), to.UID, to.GID); err != nil {
		return err
	}
	set.Apply(w.Tree(), to) // what the set lacks is still in the directory
	return nil
}
