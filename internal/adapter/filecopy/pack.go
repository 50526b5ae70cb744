package filecopy

import (
	"archive/tar"
	"cmp"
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

	"skerry.internal/internal/api/uploadnote"
	"skerry.internal/internal/base/filetime"
)

// Packer collects local files and writes them as an archive.
type Packer struct {
	// Exclude has path.Match patterns for names to leave out, at any depth.
	Exclude []string
	// SkipGit leaves out each .git below an added directory, and lists it in Repositories.
	SkipGit      bool
	Repositories []string
	// Times is for a receiver that keeps the archive's times: they are then renewed by this machine's
	// clock. Otherwise the entries have their order as their time, and a runner finds the exact one with uploadnote.TimeOf.
	Times bool
	// Bytes is the total size of the files added.
	Bytes uint64
	// Skipped has an error for each file that could not be packed.
	Skipped []error

	entries []entry
	// root, if set, contains the entries' local names.
	root *os.Root
	// sent, if set, gets the content of each packed file, by its local name.
	sent versions
	// notes precede the entries.
	notes []uploadnote.Note
	// packed, if set, is called when the archive is complete, before the runner can commit it.
	packed func()
	buffer []byte
}

type entry struct {
	local, name string
	mode        fs.FileMode
	target      string
	modified    time.Time
}

// Add adds local, described by info, and everything below it under name. It does
// not follow the symlinks that it finds.
func (p *Packer) Add(local, name string, info fs.FileInfo) {
	e := entry{local: local, name: name, mode: info.Mode(), modified: info.ModTime()}
	var children []fs.DirEntry
	var err error
	switch info.Mode().Type() {
	case 0:
		p.Bytes += uint64(info.Size())
	case fs.ModeSymlink:
		e.target, err = os.Readlink(local)
	case fs.ModeDir:
		children, err = os.ReadDir(local)
	default:
		err = fmt.Errorf("%s: not a regular file, directory or symlink", local)
	}
	if err != nil {
		p.Skipped = append(p.Skipped, err)
		return
	}
	p.entries = append(p.entries, e)
	p.addChildren(local, name+"/", children)
}

// AddContents adds everything below the directory local, with relative names.
func (p *Packer) AddContents(local string) {
	children, err := os.ReadDir(local)
	if err != nil {
		p.Skipped = append(p.Skipped, err)
	}
	p.addChildren(local, "", children)
}

func (p *Packer) addChildren(local, prefix string, children []fs.DirEntry) {
	for _, child := range slices.DeleteFunc(children, p.excluded) {
		if p.SkipGit && strings.EqualFold(child.Name(), ".git") {
			p.Repositories = append(p.Repositories, path.Join(local, child.Name()))
		} else if info, err := child.Info(); err != nil {
			p.Skipped = append(p.Skipped, err)
		} else {
			p.Add(local+"/"+child.Name(), prefix+child.Name(), info)
		}
	}
}

// Empty reports whether nothing was added.
func (p *Packer) Empty() bool { return len(p.entries) == 0 }

func (p *Packer) excluded(e fs.DirEntry) bool {
	return e.Name() == nearbyBackups || slices.ContainsFunc(p.Exclude, func(pattern string) bool {
		match, _ := path.Match(pattern, e.Name())
		return match
	})
}

// Pack writes the archive to w, and the files' content to progress as well.
func (p *Packer) Pack(w, progress io.Writer) error {
	archive, timeOf := tar.NewWriter(w), p.timeScale()
	for _, note := range p.notes {
		if !note.Touch.IsZero() {
			note.Touch = timeOf(note.Touch)
		}
		if err := archive.WriteHeader(note.Header()); err != nil {
			return err
		}
	}
	for _, e := range p.entries {
		h := &tar.Header{Typeflag: tar.TypeDir, Name: e.name, Mode: int64(e.mode.Perm()), Linkname: e.target, ModTime: timeOf(e.modified), Format: tar.FormatGNU}
		if p.Times {
			h.Format = tar.FormatPAX
		} else {
			uploadnote.SetTime(h, e.modified)
		}
		if e.target != "" {
			h.Typeflag = tar.TypeSymlink
		}
		var err error
		if e.mode.IsRegular() {
			err = p.packFile(archive, h, e.local, progress)
		} else {
			err = archive.WriteHeader(h)
		}
		if err != nil {
			return err
		}
	}
	if p.packed != nil {
		p.packed()
	}
	return archive.Close()
}

// timeScale maps the entries' times to whole seconds in the same order. Fractions would cost 1 KiB for each entry.
func (p *Packer) timeScale() func(time.Time) time.Time {
	if p.Times {
		files := make([]filetime.File, len(p.entries))
		for i, e := range p.entries {
			files[i].Time = e.modified
		}
		return filetime.NewSchedule(files).At
	}
	times := make([]time.Time, len(p.entries))
	for i, e := range p.entries {
		times[i] = e.modified
	}
	for _, note := range p.notes {
		times = append(times, note.Touch)
	}
	slices.SortFunc(times, time.Time.Compare)
	return func(t time.Time) time.Time {
		rank, _ := slices.BinarySearchFunc(times, t, time.Time.Compare)
		return time.Unix(int64(rank), 0)
	}
}

// LinkWarnings names the symlinks below the archive's directory top that lead out of it.
func (p *Packer) LinkWarnings(top string) []string {
	var links []string
	for _, e := range p.entries {
		name, below := relative(cmp.Or(top, "."), e.name)
		if e.target == "" || !below {
			continue
		}
		target := filepath.ToSlash(e.target)
		if path.IsAbs(target) || filepath.IsAbs(e.target) || isBelow(path.Join(path.Dir(name), target), "..") {
			links = append(links, name+" -> "+target)
		}
	}
	if len(links) == 0 {
		return nil
	}
	return []string{"these symlinks lead out of the copied directory, and their targets were not copied: " + firstNames(links) + "; upload the targets too, or replace the links with them"}
}

// heldBack is how much of a file is verified before it is written. An entry cannot be taken back.
const heldBack = 1 << 20

// packFile reads a small file again if it has changed, and at last leaves it out. A large one that
// changes ends the archive in its middle, with ErrChanged.
func (p *Packer) packFile(archive *tar.Writer, h *tar.Header, local string, progress io.Writer) error {
	const attempts = 3
	for attempt := 1; ; attempt++ {
		f, err := p.open(local)
		if err != nil {
			p.Skipped = append(p.Skipped, err)
			return nil
		}
		h.Typeflag, h.Size = tar.TypeReg, f.before.Size()
		content, sum := io.MultiWriter(archive, progress), sha256.New()
		if p.sent != nil {
			content = io.MultiWriter(content, sum)
		}
		err = p.writeFile(archive, h, f, content)
		_ = f.Close()
		if err == nil && p.sent != nil {
			p.sent[local] = version{Size: h.Size, Content: string(sum.Sum(nil))}
		}
		if h.Size > heldBack || !errors.Is(err, ErrChanged) {
			return err
		}
		if attempt == attempts {
			p.Skipped = append(p.Skipped, err)
			return nil
		}
	}
}

func (p *Packer) open(local string) (*steadyFile, error) {
	open := os.Open
	if p.root != nil {
		open = p.root.Open
	}
	f, err := open(local)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return newSteadyFile(f, local, info), nil
}

func (p *Packer) writeFile(archive *tar.Writer, h *tar.Header, f *steadyFile, content io.Writer) error {
	held := min(h.Size, heldBack)
	if h.Size > held {
		if err := archive.WriteHeader(h); err != nil {
			return err
		}
		if _, err := io.Copy(content, io.LimitReader(f, h.Size-held)); err != nil { // readRest notices an early end
			return err
		}
	}
	p.buffer = slices.Grow(p.buffer[:0], int(held))[:held]
	if err := f.readRest(p.buffer); err != nil {
		return err
	}
	if h.Size == held {
		if err := archive.WriteHeader(h); err != nil {
			return err
		}
	}
	_, err := content.Write(p.buffer)
	return err
}
