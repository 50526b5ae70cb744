package filecopy

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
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
)

// receiver writes the planned entries, and no others.
type receiver struct {
	root     *os.Root
	report   *Report
	progress io.Writer
	record   *record
	// snapshot is the one that the entries come from.
	snapshot string
	backups  *Backups
	// readable has the local files whose content the workspace still has.
	readable map[string]bool
	times    localTimes
}

func (s Sync) pull(ctx context.Context, p *planner, local *Local, from *remote) error {
	if err := local.makeDir(); err != nil {
		return err
	}
	r := receiver{root: local.dir, report: p.report, progress: s.progress(p.copies), record: p.record, snapshot: from.snapshot, backups: s.Backups, readable: p.readable(ctx, from)}
	p.record.agree(".", p.source.top.version())
	r.times = p.newLocalTimes(local)
	r.times.touchFiles()
	err := r.receive(ctx, p, from)
	r.times.touchDirs()
	p.recordLocalRenewals(local)
	return err
}

// receive first deletes only what is in the way, and the rest once everything has arrived. A broken
// connection or a full disk then loses no renamed file.
func (r receiver) receive(ctx context.Context, p *planner, from *remote) error {
	for _, c := range slices.Concat(p.deletions, p.copies) {
		p.intend(c, r.received(c))
	}
	_ = p.record.save(ctx) // finish tries again, and warns
	failed := len(r.report.Failures)
	early, late := inTheWay(p.deletions, p.copies)
	if err := r.remove(ctx, early); err != nil {
		return err
	}
	for copies := oldestFirst(p.copies); len(copies) > 0; {
		var some []step
		some, copies = batch(copies, 4, batchNames)
		if err := r.download(ctx, from, some); err != nil {
			return err
		}
	}
	if len(r.report.Failures) > failed {
		r.report.keep(late)
		return nil
	}
	return r.remove(ctx, late)
}

// readable finds the downloaded files that this download replaces, and that a retained snapshot has.
// It asks for only a few snapshots, and the other files get a backup.
func (p *planner) readable(ctx context.Context, from *remote) map[string]bool {
	const asked = 3
	files, retained := map[string]bool{}, map[string]bool{"": false}
	for _, c := range p.copies {
		shared := p.record.shared(c.path)
		if c.to == nil || !c.to.version().same(shared) {
			continue
		}
		if _, known := retained[shared.Snapshot]; !known && len(retained) <= asked {
			retained[shared.Snapshot] = from.keeps(ctx, shared.Snapshot)
		}
		files[c.path] = retained[shared.Snapshot]
	}
	return files
}

func (r *Report) keep(deletions []step) {
	for _, d := range deletions {
		r.failed[d.path] = true
	}
	if len(deletions) > 0 {
		r.Failures = append(r.Failures, fmt.Errorf("%d entries were not deleted, because the copy is incomplete", len(deletions)))
	}
}

// inTheWay finds the deletions at or below a path to be created. Some file systems ignore case.
func inTheWay(deletions, copies []step) (early, late []step) {
	created := map[string]bool{}
	for _, c := range copies {
		if c.to == nil {
			created[strings.ToLower(c.path)] = true
		}
	}
	for _, d := range deletions {
		p := strings.ToLower(d.path)
		for p != "." && !created[p] {
			p = path.Dir(p)
		}
		if p == "." {
			late = append(late, d)
		} else {
			early = append(early, d)
		}
	}
	return early, late
}

func (r receiver) remove(ctx context.Context, deletions []step) error {
	for _, d := range deletions {
		if err := ctx.Err(); err != nil {
			return err
		}
		err := r.prepare(d)
		if err == nil {
			err = r.root.Remove(d.path)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			r.report.fail(d.path, err)
		} else {
			r.record.agree(d.path, version{})
		}
	}
	return nil
}

var errEditedLate = errors.New("kept, because it was changed during the copy; run that again")

// prepare comes immediately before an entry is replaced or deleted. It fails if that has changed since the scan.
func (r receiver) prepare(s step) error {
	info, err := r.root.Lstat(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	// The change time is no help: removing another hard link sets it.
	edited := info.Size() != s.to.size || !info.ModTime().Equal(s.to.modified) || stampOf(info).inode != s.to.stamp.inode
	switch {
	case info.IsDir() != s.to.isDir(), edited && !info.IsDir():
		return errEditedLate
	case len(s.to.children) > 0, r.readable[s.path], s.to.version().same(s.from.version()):
		return nil
	}
	return r.backups.keep(r.root, s.path)
}

func (r receiver) download(ctx context.Context, from *remote, copies []step) error {
	req := from.request("")
	req.Archive = true
	for _, c := range copies {
		req.Entries = append(req.Entries, []byte(c.path))
	}
	d, err := OpenDownload(ctx, from.api, req)
	if err != nil {
		return err
	}
	defer d.Close()
	return r.unpack(d, copies)
}

func (r receiver) unpack(data io.Reader, copies []step) error {
	archive := tar.NewReader(data)
	for _, c := range copies {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) || err == nil && h.Name != c.path {
			return fmt.Errorf("%s is missing from the download; repeat it", c.path)
		} else if err != nil {
			return err
		}
		if r.report.failed[path.Dir(c.path)] {
			r.report.failed[c.path] = true
		} else if err := r.write(c, archive); err != nil {
			r.report.fail(c.path, err)
		} else {
			r.times.touchParent(c.path)
			r.record.agree(c.path, r.received(c))
		}
	}
	if _, err := archive.Next(); !errors.Is(err, io.EOF) { // the last file may be cut short
		return cmp.Or(err, errors.New("the download has entries that were not requested"))
	}
	return nil
}

// received returns what both sides have in common after a step.
func (r receiver) received(c step) version {
	v := c.from.version()
	if v.exists() {
		v.Snapshot = r.snapshot
	}
	return v
}

// write refuses a new name that exists, which may be another spelling of a protected one.
func (r receiver) write(c step, content io.Reader) (err error) {
	switch name := path.Base(c.path); {
	case !filepath.IsLocal(name) || filepath.Base(name) != name:
		return errors.New("the name is not valid on this system; rename it")
	case c.from.isDir():
		err = r.root.Mkdir(c.path, c.mode()|0o700)
	case c.to == nil && !c.from.mode.IsRegular():
		err = r.writeSymlink(c.path, c)
	default:
		err = install(r.root, c.path, c.to != nil, func(tmp string) error { return r.stage(tmp, c, content) })
	}
	if errors.Is(err, fs.ErrExist) {
		return errors.New("the name is taken, perhaps with another spelling; rename one of them")
	}
	return err
}

// stage makes a file or symlink under a temporary name, and prepares the replacement.
func (r receiver) stage(tmp string, c step, content io.Reader) (err error) {
	if c.from.mode.IsRegular() {
		err = r.writeFile(tmp, c, content)
	} else {
		err = r.writeSymlink(tmp, c)
	}
	if err != nil || c.to == nil {
		return err
	}
	return r.prepare(c)
}

// writeSymlink gives the symlink a time of its own, which make -L reads.
func (r receiver) writeSymlink(name string, c step) error {
	err := r.root.Symlink(c.from.target, name)
	if modified := r.times.of(c); err == nil && !modified.IsZero() {
		_ = setSymlinkTime(r.root, name, modified) // some file systems refuse it
	}
	return err
}

func (r receiver) writeFile(name string, c step, content io.Reader) error {
	sum := sha256.New()
	if err := create(r.root, name, c.mode(), copyFrom(io.TeeReader(content, io.MultiWriter(sum, r.progress)))); err != nil {
		return err
	}
	if !bytes.Equal(sum.Sum(nil), c.from.sum[:]) {
		return errors.New("the download is damaged; repeat it")
	}
	_ = r.root.Chtimes(name, time.Time{}, r.times.of(c)) // some file systems refuse it
	if c.to != nil && c.to.mode.IsRegular() {            // the umask applies only to new files
		return r.root.Chmod(name, c.mode())
	}
	return nil
}
