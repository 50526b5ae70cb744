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
	"strings"
	"time"
)

// receiver writes the planned entries, and no others.
type receiver struct {
	root     *os.Root
	report   *Report
	progress io.Writer
	// keepEdits is that of Options.
	keepEdits bool
	// written gets the files that have arrived.
	written versions
}

// pull first deletes only what is in the way, and the rest once everything has arrived. A broken
// connection or a full disk then loses no renamed file.
func (s Sync) pull(ctx context.Context, p *planner, local *Local, from *remote) error {
	if err := local.makeDir(); err != nil {
		return err
	}
	r := receiver{root: local.dir, report: p.report, progress: s.progress(p.copies), keepEdits: p.KeepEdits, written: p.synced.now}
	failed := len(r.report.Failures)
	early, late := inTheWay(p.deletions, p.copies)
	if err := r.remove(ctx, early); err != nil {
		return err
	}
	for copies := p.copies; len(copies) > 0; {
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
		if err := r.check(d); err != nil {
			r.report.fail(d.path, err)
		} else if err := r.root.Remove(d.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			r.report.fail(d.path, err)
		}
	}
	return nil
}

// check comes immediately before a file is replaced or deleted.
func (r receiver) check(s step) error {
	if !r.keepEdits {
		return nil
	}
	return checkUnedited(r.root, s)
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
		} else if c.from.mode.IsRegular() {
			r.written[c.path] = c.from.version()
		}
	}
	if _, err := archive.Next(); !errors.Is(err, io.EOF) { // the last file may be cut short
		return cmp.Or(err, errors.New("the download has entries that were not requested"))
	}
	return nil
}

// write refuses a new name that exists, which may be another spelling of a protected one.
func (r receiver) write(c step, content io.Reader) (err error) {
	switch name := path.Base(c.path); {
	case !filepath.IsLocal(name) || filepath.Base(name) != name:
		return errors.New("the name is not valid on this system; rename it")
	case c.from.isDir():
		err = r.root.Mkdir(c.path, c.mode()|0o700)
	case c.from.mode.IsRegular():
		err = install(r.root, c.path, c.to != nil, func(tmp string) error { return cmp.Or(r.writeFile(tmp, c, content), r.check(c)) })
	case c.to == nil:
		err = r.root.Symlink(c.from.target, c.path)
	default:
		err = install(r.root, c.path, true, func(tmp string) error { return cmp.Or(r.root.Symlink(c.from.target, tmp), r.check(c)) })
	}
	if errors.Is(err, fs.ErrExist) {
		return errors.New("the name is taken, perhaps with another spelling; rename one of them")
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
	_ = r.root.Chtimes(name, time.Time{}, c.from.modified) // some file systems refuse it
	if c.to != nil && c.to.mode.IsRegular() {              // the umask applies only to new files
		return r.root.Chmod(name, c.mode())
	}
	return nil
}
