package filecopy

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"skerry.internal/internal/base/clientfile"
)

// nearbyBackups is the directory in a copy's destination for what cannot be kept in Backups.Dir.
const nearbyBackups = ".skerry-replaced"

// maxCopiedBackups limits what one copy moves to another file system, which may be a small home.
const maxCopiedBackups = 64 << 20

// Backups keeps the local entries that one copy replaces or deletes. Its owner must call Finish.
type Backups struct {
	// Dir is the user's directory for all of them. If it is empty, they stay in the destination's nearbyBackups.
	Dir string

	// batch is the name of this copy's directory there.
	batch  string
	copied int64
	kept   []Backup
	// stores are the directories that have received a batch.
	stores []string
}

// Backup is a local entry that a copy has replaced or deleted. Both paths are absolute.
type Backup struct {
	Path   string `json:"path"`
	KeptAt string `json:"keptAt"`
}

// keep must immediately precede the replacement or deletion of name. A directory must be empty.
func (b *Backups) keep(root *os.Root, name string) error {
	info, err := root.Lstat(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	top, err := filepath.Abs(root.Name())
	if err != nil {
		return err
	}
	if b.batch == "" {
		b.batch = time.Now().UTC().Format(batchTime) + "-" + strings.ToLower(rand.Text()[:6])
	}
	e := oldEntry{root, name, filepath.Join(top, name), info}
	if b.keepCentrally(e) == nil {
		return nil
	}
	if err := b.keepNearby(e, top); err != nil {
		if cause, ok := errors.AsType[*fs.PathError](err); ok {
			err = cause.Err
		}
		return fmt.Errorf("was left as it is, because no backup of it could be made: %w; move it away or delete it, and copy again", err)
	}
	return nil
}

func (b *Backups) keepCentrally(e oldEntry) error {
	if b.Dir == "" {
		return errors.ErrUnsupported
	}
	if err := os.MkdirAll(b.Dir, 0o700); err != nil {
		return err
	}
	store, err := os.OpenRoot(b.Dir)
	if err != nil {
		return err
	}
	defer func() { _ = store.Close() }()
	return b.put(store, e, strings.Replace(filepath.ToSlash(e.path), ":/", "/", 1), maxCopiedBackups-b.copied) // without a drive's colon
}

func (b *Backups) keepNearby(e oldEntry, top string) error {
	if err := e.root.Mkdir(nearbyBackups, 0o700); err == nil {
		_ = e.root.WriteFile(nearbyBackups+"/"+ignoreName, []byte("*\n"), 0o600) // without it, git lists the directory
	}
	if info, err := e.root.Lstat(nearbyBackups); err != nil || !info.IsDir() {
		return fmt.Errorf("cannot create the directory %s", filepath.Join(top, nearbyBackups))
	}
	store, err := e.root.OpenRoot(nearbyBackups)
	if err != nil {
		return err
	}
	defer func() { _ = store.Close() }()
	return b.put(store, e, e.name, e.info.Size())
}

// put stores an entry in this copy's batch, and copies at most limit bytes for that.
func (b *Backups) put(store *os.Root, e oldEntry, name string, limit int64) error {
	name = path.Join(b.batch, name)
	dir, err := filepath.Abs(store.Name())
	if err != nil {
		return err
	}
	if err := store.MkdirAll(path.Dir(name), 0o700); err != nil {
		return err
	}
	switch {
	case e.info.IsDir():
		err = store.MkdirAll(name, 0o700)
	case e.info.Mode().Type() == fs.ModeSymlink:
		err = e.copyLink(store, name)
	case e.link(store, name):
	case !e.info.Mode().IsRegular() || e.info.Size() > limit:
		err = errors.ErrUnsupported
	default:
		err = e.copyFile(store, name)
		b.copied += e.info.Size()
	}
	if err != nil {
		return err
	}
	if !slices.Contains(b.stores, dir) {
		b.stores = append(b.stores, dir)
	}
	b.kept = append(b.kept, Backup{e.path, filepath.Join(dir, name)})
	return nil
}

// oldEntry is name in root, and path is where that is.
type oldEntry struct {
	root       *os.Root
	name, path string
	info       fs.FileInfo
}

// link checks its result, because a link between two roots is made by path.
func (e oldEntry) link(store *os.Root, name string) bool {
	if os.Link(e.path, filepath.Join(store.Name(), name)) != nil {
		return false
	}
	if made, err := store.Lstat(name); err == nil && os.SameFile(made, e.info) {
		return true
	}
	_ = store.Remove(name) // the copy that follows reports it
	return false
}

func (e oldEntry) copyLink(store *os.Root, name string) error {
	target, err := e.root.Readlink(e.name)
	if err != nil {
		return err
	}
	return store.Symlink(target, name)
}

// copyFile waits for the disk, because a power loss could otherwise leave neither file.
func (e oldEntry) copyFile(store *os.Root, name string) error {
	from, err := e.root.Open(e.name)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	to, err := store.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, e.info.Mode().Perm())
	if err != nil {
		return err
	}
	_, err = io.Copy(to, from)
	if err = errors.Join(err, to.Sync(), to.Close()); err != nil {
		return errors.Join(err, store.Remove(name))
	}
	_ = store.Chtimes(name, time.Time{}, e.info.ModTime()) // some file systems refuse it
	return nil
}

// keepOther is keep for an entry that tmp will replace, unless that is a directory or has the same content.
// A file with the same content passes its time on to tmp, so that an outdated build output stays outdated.
func (b *Backups) keepOther(root *os.Root, name, tmp string) (changed bool, _ error) {
	old, err := root.Lstat(name)
	switch {
	case err == nil && old.IsDir():
		return true, nil
	case err != nil || !sameContent(root, name, tmp, old):
		return true, b.keep(root, name)
	case old.Mode().IsRegular():
		_ = root.Chtimes(tmp, time.Time{}, old.ModTime()) // some file systems refuse it
	}
	return false, nil
}

func sameContent(root *os.Root, name, tmp string, old fs.FileInfo) bool {
	now, err := root.Lstat(tmp)
	if err != nil || now.Mode().Type() != old.Mode().Type() || now.Size() != old.Size() {
		return false
	}
	if !old.Mode().IsRegular() {
		a, errA := root.Readlink(name)
		b, errB := root.Readlink(tmp)
		return errA == nil && errB == nil && a == b
	}
	a, errA := digestOf(context.Background(), root, name)
	b, errB := digestOf(context.Background(), root, tmp)
	return errA == nil && errB == nil && a == b
}

// Write is clientfile.Write, and keeps what it replaces.
func (b *Backups) Write(file string, mode fs.FileMode, fill func(*os.File) error) error {
	return clientfile.Write(file, mode, func(f *os.File) error {
		if err := fill(f); err != nil {
			return err
		}
		if _, err := os.Lstat(file); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		dir, name := filepath.Split(file)
		root, err := os.OpenRoot(dir + ".")
		if err != nil {
			return err
		}
		defer func() { _ = root.Close() }()
		if _, err := b.keepOther(root, name, filepath.Base(f.Name())); err != nil {
			return fmt.Errorf("%s: %w", file, err)
		}
		return nil
	})
}

// Finish removes the expired backups where it has added some, and returns the new ones.
func (b *Backups) Finish() []Backup {
	for _, dir := range b.stores {
		retention.apply(dir, b.batch, time.Now())
	}
	return b.kept
}

// DescribeBackups says in one line what was kept, where and for how long. It is empty if nothing was.
func DescribeBackups(kept []Backup) string {
	if len(kept) == 0 {
		return ""
	}
	days := int(retention.age.Hours() / 24)
	if len(kept) == 1 {
		return fmt.Sprintf("the earlier %s is kept for %d days as %s", filepath.Base(kept[0].Path), days, kept[0].KeptAt)
	}
	var names, dirs []string
	for _, k := range kept {
		names = append(names, filepath.Base(k.Path))
		dirs = mergeDir(dirs, filepath.Dir(k.KeptAt))
	}
	return fmt.Sprintf("the earlier versions of %s are kept for %d days below %s", firstNames(names), days, strings.Join(dirs, " and "))
}

// mergeDir adds a directory to the list, or widens the entry of the same batch to contain it.
func mergeDir(dirs []string, dir string) []string {
	for i, common := range dirs {
		for ; ; common = filepath.Dir(common) {
			if _, below := relative(common, dir); below {
				dirs[i] = common
				return dirs
			}
			if _, isBatch := batchMade(filepath.Base(common)); isBatch || common == filepath.Dir(common) {
				break
			}
		}
	}
	return append(dirs, dir)
}
