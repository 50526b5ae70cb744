package environments

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"skerry.internal/envmgr"
)

// Wheels keeps the files that agents give to a change, by digest, until no
// change needs them.
type Wheels struct {
	dir string

	// mu is held while files are given their names, and while they are removed.
	mu sync.Mutex
	// held counts the calls that took a file in and may yet name it in a change.
	held map[string]int
}

// NewWheels keeps them in dir.
func NewWheels(dir string) (*Wheels, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("wheels: %w", err)
	}
	cut, err := filepath.Glob(filepath.Join(dir, partly+"*"))
	for _, f := range cut {
		err = errors.Join(err, os.Remove(f))
	}
	return &Wheels{dir: dir, held: map[string]int{}}, err
}

// partly begins the names of files that are being taken in.
const partly = "new-"

// Put takes a file in, at most so many bytes of it, and gives its digest and size.
// Keep leaves it until Release.
func (w *Wheels) Put(content io.Reader, most int64) (sum string, bytes int64, err error) {
	f, err := os.CreateTemp(w.dir, partly+"*")
	if err != nil {
		return "", 0, fmt.Errorf("keep wheel: %w", err)
	}
	defer func() {
		if rm := os.Remove(f.Name()); rm != nil && !errors.Is(rm, os.ErrNotExist) {
			err = errors.Join(err, rm)
		}
	}()
	h := sha256.New()
	n, err := io.Copy(io.MultiWriter(f, h), io.LimitReader(content, most+1))
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return "", 0, fmt.Errorf("keep wheel: %w", err)
	}
	if n > most {
		return "", 0, envmgr.Refuse(envmgr.OverLimit, "packages", "ask the runner's admin", "the wheel or project is over the limit of %d bytes", most)
	}
	sum = hex.EncodeToString(h.Sum(nil))
	w.mu.Lock()
	defer w.mu.Unlock()
	if err := os.Rename(f.Name(), filepath.Join(w.dir, sum)); err != nil {
		return "", 0, fmt.Errorf("keep wheel: %w", err)
	}
	w.held[sum]++
	return sum, n, nil
}

// Release ends what Put began: a change has named the file by now, or none will.
func (w *Wheels) Release(sum string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.held[sum]--; w.held[sum] <= 0 {
		delete(w.held, sum)
	}
}

// Open gives the content of a file that was taken in.
func (w *Wheels) Open(sum string) (io.ReadCloser, error) {
	root, err := os.OpenRoot(w.dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	return root.Open(sum)
}

// Keep removes all but the files with these digests and those that are held.
func (w *Wheels) Keep(digests map[string]bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	entries, err := os.ReadDir(w.dir)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range entries {
		if !digests[e.Name()] && w.held[e.Name()] == 0 && !strings.HasPrefix(e.Name(), partly) {
			errs = append(errs, os.Remove(filepath.Join(w.dir, e.Name())))
		}
	}
	return errors.Join(errs...)
}
