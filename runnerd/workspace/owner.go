package workspace

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/runnerd/journal"
)

// ErrOwnerInUse means that the owner cannot change because the workspace is busy.
var ErrOwnerInUse = errors.New("the workspace is in use under its previous owner")

// ownerWait limits how long SetOwner waits for other writers.
const ownerWait = 10 * time.Second

// ownerKey precedes a workspace's id in the journal's metadata.
const ownerKey = "owner:"

// owners records the workspaces that belong, or once belonged, to a project's user.
type owners struct {
	journal *journal.Journal
	records sync.Map // workspace id to ownerRecord
	locks   sync.Map // workspace id to *sync.Mutex, held during a change
}

type ownerRecord struct {
	UID int `json:"uid"`
	GID int `json:"gid"`
	// Partial is set until all files have this owner.
	Partial bool `json:"partial,omitempty"`
}

func (w *Workspace) owner() ownerRecord {
	if r, ok := w.manager.owners.records.Load(w.ID); ok {
		return r.(ownerRecord)
	}
	return ownerRecord{UID: w.UID, GID: w.GID}
}

// Owner returns the host user and group of the workspace's files and commands.
// They are UID and GID unless SetOwner chose others.
func (w *Workspace) Owner() (uid, gid int) {
	r := w.owner()
	return r.UID, r.GID
}

func (o *owners) load(ctx context.Context, id string) error {
	text, err := o.journal.Meta(ctx, ownerKey+id)
	if err != nil || text == "" {
		return err
	}
	var r ownerRecord
	if err := json.Unmarshal([]byte(text), &r); err != nil {
		return fmt.Errorf("read the workspace's owner: %w", err)
	}
	o.records.Store(id, r)
	return nil
}

func (o *owners) save(ctx context.Context, id string, r ownerRecord) error {
	text, err := json.Marshal(r)
	if err == nil {
		err = o.journal.SetMeta(context.WithoutCancel(ctx), map[string]string{ownerKey + id: string(text)})
	}
	if err == nil {
		o.records.Store(id, r)
	}
	return err
}

// SetOwner gives the files and the persistent home to another host user. The next
// call completes an interrupted change. The project quota stays that of UID.
func (w *Workspace) SetOwner(ctx context.Context, uid, gid int) error {
	want := ownerRecord{UID: uid, GID: gid}
	if w.owner() == want {
		return nil
	}
	lock, _ := w.manager.owners.locks.LoadOrStore(w.ID, new(sync.Mutex))
	lock.(*sync.Mutex).Lock()
	defer lock.(*sync.Mutex).Unlock()
	if w.owner() == want {
		return nil
	}
	if len(w.Running.IDs()) > 0 {
		return ErrOwnerInUse
	}
	wait, cancel := context.WithTimeoutCause(ctx, ownerWait, ErrOwnerInUse)
	defer cancel()
	return w.exclusively(wait, func() error {
		previous := w.hostOwner()
		if err := w.manager.owners.save(ctx, w.ID, ownerRecord{UID: uid, GID: gid, Partial: true}); err != nil {
			return err
		}
		if err := errors.Join(w.chownTree(context.WithoutCancel(ctx), previous, w.hostOwner()), instancefs.Everything().Chown(w.Home(), uid, gid)); err != nil {
			return fmt.Errorf("change the workspace's owner: %w", err)
		}
		return w.manager.owners.save(ctx, w.ID, want)
	})
}
