package workspace

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"

	"skerry.internal/cas"
	"skerry.internal/internal/api/uploadnote"
	"skerry.internal/internal/base/filetime"
	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Limits of one uploaded archive, whose entries are held in memory.
const (
	maxArchiveEntries = 200_000
	maxArchiveNames   = 64 << 20
	// The archives that a family uploads concurrently share maxArchiveMemory. Each
	// reserves it in steps, after a first step that is free.
	maxArchiveMemory = 512 << 20
	archiveStep      = 1 << 20
	entryMemory      = 256
)

var archiveMemory = decodelimit.NewBudget(maxArchiveMemory, 0)

// Import is a tar archive whose content is in the store, ready to be unpacked
// into the workspace. Its owner must Close it.
type Import struct {
	w       *Workspace
	session *cas.Session
	items   []Placement
	summary *skerryv1.ArchiveSummary
	refused map[string]bool // directories whose contents are skipped with them
	// sensitive allows the entries that the floor refuses.
	sensitive bool
	// expected, touched and dated come from the archive's notes; see package uploadnote.
	expected map[string]string
	touched  []filetime.File
	dated    []uploadnote.Note
	// keepsTimes is set if the entries keep the sender's times. Only then does dated apply.
	keepsTimes bool
	// unplaced has the paths at which the workspace keeps its own entry instead of the archive's.
	unplaced map[string]bool

	dirs           map[string]bool
	entries, names int
	bytes          int64
	reserved       *decodelimit.Reservation
}

// Import reads an archive to the end of r. It does not change the workspace.
func (w *Workspace) Import(ctx context.Context, r io.Reader) (*Import, error) {
	return ImportArchive(ctx, w, r, false)
}

// ImportArchive is Workspace.Import. With sensitive, it keeps entries such as .git and .env.
func ImportArchive(ctx context.Context, w *Workspace, r io.Reader, sensitive bool) (*Import, error) {
	session, err := w.manager.store.NewSession(ctx)
	if err != nil {
		return nil, err
	}
	im := &Import{w: w, session: session, sensitive: sensitive, summary: &skerryv1.ArchiveSummary{}, refused: map[string]bool{}, expected: map[string]string{}, unplaced: map[string]bool{}, dirs: map[string]bool{".": true}}
	im.reserved, err = archiveMemory.Reserve(ctx, decodelimit.Caller(ctx), 0)
	if err == nil {
		err = im.read(ctx, r)
	}
	if err != nil {
		im.Close()
		return nil, noRoom(err)
	}
	return im, nil
}

// Close releases the content for garbage collection, unless it was committed.
func (im *Import) Close() {
	im.session.End()
	im.reserved.Release()
}

func (im *Import) read(ctx context.Context, r io.Reader) error {
	archive := tar.NewReader(r)
	for {
		h, err := archive.Next()
		if errors.Is(err, io.EOF) {
			_, err = io.Copy(io.Discard, r) // the sender may still abort
			return err
		}
		if err != nil {
			return damagedArchive(err)
		}
		if err := im.add(ctx, h, archive); err != nil {
			return err
		}
	}
}

func (im *Import) add(ctx context.Context, h *tar.Header, content io.Reader) error {
	if h.Typeflag == tar.TypeXGlobalHeader {
		return im.addNote(h)
	}
	// A name can be a slice of a 1 MiB extended header, which it would keep in memory.
	p, err := CleanPath("path", h.Name)
	p, h.Linkname = strings.Clone(p), strings.Clone(h.Linkname)
	if err != nil || p == "" {
		return err
	}
	if err := im.count(p, h); err != nil {
		return err
	}
	var x cas.Entry
	switch {
	case h.Typeflag == tar.TypeReg:
		x.Type = cas.TypeFile
	case h.Typeflag == tar.TypeDir:
		x.Type = cas.TypeDir
	case h.Typeflag == tar.TypeSymlink && h.Linkname != "" && len(h.Linkname) < MaxPath:
		x.Type, x.Target, h.Mode = cas.TypeSymlink, h.Linkname, 0o777
	default:
		skip(im.summary, p, "other", "not a regular file, directory or valid symlink")
		return nil
	}
	if _, err := im.w.Check(Write{Path: "./" + p, Sensitive: im.sensitive}); err != nil || im.refused[path.Dir(p)] {
		im.refuse(Placement{Path: p, Entry: x}, err)
		return nil
	}
	if x.Type == cas.TypeFile {
		if x, err = im.store(ctx, h.Size, content); err != nil {
			return err
		}
	}
	x.Mode, x.MTime = uint32(h.Mode&0o777), uploadnote.TimeOf(h)
	item := Placement{Path: p, Entry: x}
	if im.sensitive {
		item.Source = p
	}
	im.items = append(im.items, item)
	return nil
}

// count enforces the archive's limits. Parents that it only implies count too.
func (im *Import) count(p string, h *tar.Header) error {
	im.entries, im.names = im.entries+1, im.names+len(p)+len(h.Linkname)
	if h.Typeflag == tar.TypeDir {
		im.dirs[p] = true
	}
	for dir := path.Dir(p); !im.dirs[dir]; dir = path.Dir(dir) {
		im.dirs[dir], im.entries, im.names = true, im.entries+1, im.names+len(dir)
	}
	if im.entries > maxArchiveEntries || im.names > maxArchiveNames {
		return problem.Limit("data", fmt.Sprintf("%d entries and %d bytes of names per archive", maxArchiveEntries, maxArchiveNames), "upload the subdirectories separately")
	}
	steps := (im.names + im.entries*entryMemory) / archiveStep
	if !im.reserved.Grow(int64(steps) * archiveStep) {
		return problem.Limit("data", fmt.Sprintf("%d bytes of entries in concurrent archives", maxArchiveMemory), "retry after other uploads have finished").Retry()
	}
	return nil
}

func (im *Import) store(ctx context.Context, size int64, content io.Reader) (cas.Entry, error) {
	cfg := im.w.limits()
	if size > cfg.MaxFileBytes {
		return cas.Entry{}, problem.Limit("data", fmt.Sprintf("%d bytes per file (limits.upload_bytes)", cfg.MaxFileBytes), "split the file")
	}
	if im.bytes += size; cfg.Quota.Bytes > 0 && im.bytes > cfg.Quota.Bytes {
		return cas.Entry{}, problem.Limit("data", fmt.Sprintf("%d bytes (limits.workspace_bytes)", cfg.Quota.Bytes), "upload less, or ask the operator for a larger quota")
	}
	if err := im.w.Admit(ctx); err != nil {
		return cas.Entry{}, err
	}
	file, err := im.w.manager.store.PutFile(ctx, content)
	if errors.Is(err, io.ErrUnexpectedEOF) {
		err = damagedArchive(err)
	}
	return file, err
}

func damagedArchive(cause error) error {
	return problem.Invalid("data", "send a complete tar archive", "the archive is damaged or truncated").Because(cause)
}

// refuse reports an entry, unless its directory has been reported already.
func (im *Import) refuse(item Placement, why error) {
	if item.Entry.Type == cas.TypeDir {
		im.refused[item.Path] = true
	}
	switch {
	case im.refused[path.Dir(item.Path)]:
	case problem.Of(why).GetReason() == problem.FileConflict:
		skip(im.summary, item.Path, item.Entry.Type.String(), "exists with other content; set ifExists (--if-exists) to overwrite")
	default:
		skip(im.summary, item.Path, item.Entry.Type.String(), placeProblem(why).Error())
	}
}

// Install unpacks every entry that it can and reports the others. The caller
// holds the workspace's write lease, and commits.
func (im *Import) Install(ctx context.Context, overwrite bool) (*skerryv1.ArchiveSummary, error) {
	if err := im.w.CatchUp(ctx); err != nil {
		return nil, err
	}
	head := im.w.headView(ctx)
	im.items = slices.DeleteFunc(im.items, func(item Placement) bool { return im.conflicts(head, item) })
	errs, err := im.placeWithTimes(ctx, overwrite)
	if err != nil {
		return nil, err
	}
	for i, item := range im.items {
		if errs[i] != nil {
			im.refuse(item, errs[i])
			continue
		}
		im.summary.Entries++
		im.summary.FileBytes += uint64(item.Entry.Size)
	}
	return im.summary, nil
}

func skip(s *skerryv1.ArchiveSummary, p, kind, reason string) {
	const listed = 100
	if s.SkippedCount++; len(s.Skipped) < listed {
		s.Skipped = append(s.Skipped, &skerryv1.Skipped{Path: Display(p), Kind: kind, Reason: Display(reason)})
	}
}
