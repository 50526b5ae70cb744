package filepool

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"skerry.internal/cas"
	"skerry.internal/internal/linux/layer"
)

// flushFrom is the size from which a file goes to the disk immediately. Otherwise the kernel
// writes gigabytes of a large image in one burst, and the store's syncs wait for them.
const flushFrom = 32 << 20

// User collects the files of a layer that is being unpacked. Open may run beside the other methods.
type User struct {
	// Repair distrusts the pool's files: Open finds none, and Add writes them again.
	Repair bool
	// Flush starts to write new files to disk, which a reflink waits for.
	Flush bool

	pool *Pool
	// files is guarded by the pool's lock.
	files map[key]file
	buf   []byte
}

// NewUser returns one without files. The caller calls Save or Release.
func (p *Pool) NewUser() *User { return &User{pool: p, files: map[key]file{}} }

// keep returns the number of some content. If the pool lacks it, that is written, which may be 0.
func (u *User) keep(e cas.Entry, written uint64) uint64 {
	k, p := keyOf(e), u.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if f, kept := u.files[k]; kept {
		return f.number
	}
	if _, known := p.files[k]; !known && written == 0 {
		return 0
	}
	number := p.use(k, file{written, e.Size})
	u.files[k] = file{number, e.Size}
	return number
}

// Open returns the pool's copy of a file, or nil. Nothing has verified it.
func (u *User) Open(e cas.Entry) (*os.File, error) {
	number := u.keep(e, 0)
	if number == 0 || u.Repair {
		return nil, nil
	}
	fd, err := unix.Open(u.pool.Dir.File(number), unix.O_RDONLY|unix.O_NOATIME|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open a pooled file: %w: %w", err, cas.ErrCorrupt)
	}
	return os.NewFile(uintptr(fd), "pooled file"), nil
}

// Add returns the number of a file. It reads content, which the store has verified, if the pool lacks it.
func (u *User) Add(e cas.Entry, content io.Reader) (uint64, error) {
	p, known := u.pool, u.keep(e, 0)
	if known != 0 && !u.Repair && unix.Access(p.Dir.File(known), unix.F_OK) == nil { // a cleaner may have deleted it
		return known, nil
	}
	p.mu.Lock()
	written := p.next
	p.next++
	p.mu.Unlock()
	if err := u.write(p.Dir.File(written), content, e.Size, u.Repair || known != 0); err != nil {
		return 0, errors.Join(err, p.remove(written))
	}
	switch number := u.keep(e, written); {
	case number == written:
		return number, nil
	case u.Repair, known != 0:
		return number, inDirectory(p.Dir.File(number), func(name string) error { return unix.Rename(p.Dir.File(written), name) })
	default: // another layer was faster
		return number, p.remove(written)
	}
}

func (u *User) write(name string, content io.Reader, size int64, replaces bool) error {
	var fd int
	err := inDirectory(name, func(name string) (err error) {
		fd, err = unix.Open(name, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, 0o600)
		return err
	})
	if err != nil {
		return err
	}
	if u.buf == nil {
		u.buf = make([]byte, 256<<10)
	}
	err = layer.WriteSparse(fd, content, size, u.buf)
	switch {
	case err != nil:
	case replaces: // it may replace the file of a layer that is synced
		err = unix.Fdatasync(fd)
	case u.Flush, size >= flushFrom:
		_ = unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WRITE) // only for speed
	}
	return errors.Join(err, unix.Close(fd))
}

// inDirectory calls create, and makes the directory if that is missing. An empty one can be removed at any time.
func inDirectory(name string, create func(name string) error) (err error) {
	for range 100 {
		if err = create(name); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		if err := os.Mkdir(filepath.Dir(name), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return err
}

// Save writes the list of the files, which then stay until Pool.Release.
func (u *User) Save(list string) error {
	err := writeList(list, u.files)
	if err == nil {
		u.files = nil
	}
	return err
}

// Release gives up the files, unless they were saved.
func (u *User) Release() error {
	files := u.files
	u.files = nil
	return u.pool.release(files)
}
