package layer

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// markFile lists the extended attributes that it has itself. Layers record replaced and renamed
// directories in such attributes, and a copy that drops those drops the mark's too.
const markFile = "mark"

// ErrStripped means that layers were copied without their metadata.
var ErrStripped = errors.New("copied or restored without extended attributes or owners")

// Mark lets CheckMark detect an incomplete copy of dir.
func (h Host) Mark(dir string) error {
	file, err := os.OpenFile(filepath.Join(dir, markFile), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := file.Chown(h.IDs.Root()); err != nil {
		return err
	}
	var names string
	for _, name := range [...]string{"user.skerry", "trusted.skerry"} { // tar --xattrs extracts only the first
		// If the file system or the user cannot set one, the layers have none of its kind either.
		if unix.Fsetxattr(int(file.Fd()), name, []byte("y"), 0) == nil {
			names += name + "\n"
		}
	}
	_, err = file.WriteString(names)
	return err
}

// CheckMark returns ErrStripped for an incomplete copy, and fs.ErrNotExist if dir has no mark.
// An empty mark passes.
func (h Host) CheckMark(dir string) error {
	mark := filepath.Join(dir, markFile)
	names, err := os.ReadFile(mark)
	if err != nil || len(names) == 0 {
		return err
	}
	for name := range strings.FieldsSeq(string(names)) {
		if _, err := unix.Getxattr(mark, name, nil); errors.Is(err, unix.ENODATA) || errors.Is(err, unix.ENOTSUP) {
			return fmt.Errorf("%w (%s* is missing)", ErrStripped, strings.TrimSuffix(name, "skerry"))
		}
	}
	var st unix.Stat_t
	if err := unix.Stat(mark, &st); err != nil {
		return err
	}
	if uid, _ := h.IDs.Root(); int(st.Uid) != uid {
		return fmt.Errorf("%w (the owner has changed)", ErrStripped)
	}
	return nil
}

// Verify returns ErrStripped if the root would show wrong files.
func (r Root) Verify() error {
	if err := r.CheckMark(r.Dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if r.Method == Overlay && r.lacksKernelAttributes() {
		return ErrStripped
	}
	_ = r.Mark(r.Dir) // the disk may be full; the next call tries again
	return nil
}

// lacksKernelAttributes examines a root from a release without marks. A directory of the image
// appears in the upper layer when it is copied up, which makes its parent "impure", or when it
// is replaced, which gives it an attribute of its own.
func (r Root) lacksKernelAttributes() bool {
	lacks := func(dir, name string) bool {
		_, err := unix.Lgetxattr(filepath.Join(r.upper(), dir), r.overlayAttr(name), nil)
		return errors.Is(err, unix.ENODATA)
	}
	if !lacks("", "impure") {
		return false
	}
	image, err := openLower(r.Lower)
	if err != nil {
		return false
	}
	defer image.close()
	entries, _ := image.entries() // what cannot be read proves nothing
	for name, e := range entries {
		info, err := os.Lstat(filepath.Join(r.upper(), name))
		if err == nil && info.IsDir() && e.kind.IsDir() && lacks(name, "opaque") && lacks(name, "redirect") {
			return true
		}
	}
	return false
}
