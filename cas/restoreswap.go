package cas

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/atomicfile"
)

// The two states of a directory that is restored in place.
const (
	sideOld = iota
	sideNew
)

// The contents of a stage: the plan, and each side's entries while they are not in the tree.
const (
	stagePlan = "plan"
	stageOld  = "old"
	stageNew  = "new"
	// stageSuffix distinguishes a stage from a whole tree, whose names an agent chose.
	stageSuffix = ".changes"
)

// dirPlan lists the changes in and below one directory. It is stored with gob and
// read after a crash, possibly by a later version, so its field names must stay.
type dirPlan struct {
	Name  string
	Meta  [2]dirMeta // by side
	Swaps []entrySwap
	Dirs  []*dirPlan
}

type dirMeta struct {
	Mode      uint32
	Sec, Nsec int64
	Xattrs    []Xattr
}

// entrySwap creates, removes or replaces one name. Slot is its name in the stage.
type entrySwap struct {
	Name, Slot string
	Exists     [2]bool // by side
}

func metaOf(x *Entry) dirMeta {
	return dirMeta{x.Mode, x.MTime.Unix(), int64(x.MTime.Nanosecond()), x.Xattrs}
}

func (d *dirPlan) empty() bool {
	a, b := d.Meta[sideOld], d.Meta[sideNew]
	return len(d.Swaps)+len(d.Dirs) == 0 && a.Mode == b.Mode && a.Sec == b.Sec && a.Nsec == b.Nsec && slices.Equal(a.Xattrs, b.Xattrs)
}

// savePlan makes undoStage revert whatever follows, until dropPlan.
func savePlan(stage string, plan *dirPlan) error {
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(plan); err != nil {
		return err
	}
	return atomicfile.Write(filepath.Join(stage, stagePlan), b.Bytes(), 0o600)
}

func dropPlan(stage string) error {
	if err := os.Remove(filepath.Join(stage, stagePlan)); err != nil {
		return err
	}
	return atomicfile.SyncDir(stage)
}

// undoStage reverts an unfinished restore in place. It can be interrupted and repeated.
func undoStage(stage, dest string) error {
	b, err := os.ReadFile(filepath.Join(stage, stagePlan))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var plan dirPlan
	if err == nil {
		err = gob.NewDecoder(bytes.NewReader(b)).Decode(&plan)
	}
	if err != nil {
		return err
	}
	if _, err := os.Lstat(dest); !errors.Is(err, os.ErrNotExist) {
		if err := (&swapper{to: sideOld, rename: unix.Renameat}).run(&plan, stage, dest); err != nil {
			return err
		}
	}
	return dropPlan(stage)
}

// swapper brings a tree to one side of a plan, from any state between the two.
type swapper struct {
	to     int
	rename func(fromDir int, from string, toDir int, to string) error
	slots  [2]int // the stage's directories, by side
}

func (s *swapper) run(plan *dirPlan, stage, dest string) error {
	for side, name := range []string{sideOld: stageOld, sideNew: stageNew} {
		fd, err := unix.Open(filepath.Join(stage, name), openDirFlags, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		s.slots[side] = fd
	}
	if err := s.dir(unix.AT_FDCWD, dest, plan); err != nil {
		return err
	}
	return unix.Syncfs(s.slots[sideOld])
}

func (s *swapper) dir(parent int, name string, d *dirPlan) error {
	fd, err := unix.Openat(parent, name, openDirFlags, 0)
	if err != nil {
		return fmt.Errorf("open %.200q: %w", name, err)
	}
	defer unix.Close(fd)
	order := slices.All(d.Swaps)
	if s.to == sideOld { // a special file's name can have two swaps
		order = slices.Backward(d.Swaps)
	}
	for _, x := range order {
		if err := s.swap(fd, x); err != nil {
			return fmt.Errorf("replace %.200q: %w", x.Name, err)
		}
	}
	for _, kid := range d.Dirs {
		if err := s.dir(fd, kid.Name, kid); err != nil {
			return err
		}
	}
	return setDirMeta(fd, d.Meta[1-s.to], d.Meta[s.to])
}

// swap relies on each entry being either in its slot or in the tree.
func (s *swapper) swap(dir int, x entrySwap) error {
	if from := 1 - s.to; x.Exists[from] {
		_, err := lstatAt(s.slots[from], x.Slot)
		if errors.Is(err, unix.ENOENT) {
			err = s.move(dir, x.Name, s.slots[from], x.Slot)
		}
		if err != nil {
			return err
		}
	}
	if !x.Exists[s.to] {
		return nil
	}
	return s.move(s.slots[s.to], x.Slot, dir, x.Name)
}

func (s *swapper) move(fromDir int, from string, toDir int, to string) error {
	err := s.rename(fromDir, from, toDir, to)
	if s.to == sideOld && errors.Is(err, unix.ENOENT) {
		return nil // there is nothing to undo
	}
	return err
}

func setDirMeta(fd int, from, to dirMeta) error {
	if !slices.Equal(from.Xattrs, to.Xattrs) {
		for _, x := range from.Xattrs {
			if err := unix.Fremovexattr(fd, x.Name); err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP) {
				return fmt.Errorf("remove attribute: %w", err)
			}
		}
		if _, err := setXattrs(fd, to.Xattrs); err != nil {
			return err
		}
	}
	if from.Mode != to.Mode {
		if err := unix.Fchmod(fd, to.Mode); err != nil {
			return fmt.Errorf("chmod: %w", err)
		}
	}
	return setTimeAt(fd, "", &Entry{MTime: time.Unix(to.Sec, to.Nsec)})
}
