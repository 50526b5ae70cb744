// Package execdir is an execution's directory on the host, which the daemon and the shim share:
//
//	spec.json  what to run, written by the daemon; the shim holds a flock on it
//	           while it lives
//	resolve    flock of those who settle the case of a dead shim
//	shim.json  identity of shim and init, written before the command starts
//	cancel     a durable wish to cancel, with its reason
//	abort      why the sandbox that should connect will not come
//	void       the execution was never started and never may be
//	exit.json  the verdict; its presence means nothing of the command is alive
//	log/       segments of the output
//	control/   what a sandbox that connects shows to its init
//	sock       the shim's socket, for status and cancel; a command in an instance
//	           gets it after a second, or when its daemon is gone
package execdir

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// Names in an execution's directory.
const (
	SpecFile    = "spec.json"
	resolveFile = "resolve"
	ShimFile    = "shim.json"
	CancelFile  = "cancel"
	AbortFile   = "abort"
	VoidFile    = "void"
	ExitFile    = "exit.json"
	SockFile    = "sock"
	LogDir      = "log"
)

// PendingFile is a file that is made early, where time is free, and gets its
// content and its name late, where it isn't: creating one costs far more than
// writing and renaming it.
type PendingFile struct {
	f    *os.File
	dir  string
	name string
	// content is set once it is published.
	content []byte
}

func NewPendingFile(dir, name string) (*PendingFile, error) {
	f, err := os.OpenFile(filepath.Join(dir, name+".tmp"), os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return nil, err
	}
	return &PendingFile{f: f, dir: dir, name: name}, nil
}

// Reserve takes the disk space for the content now, so that it can be written
// when the command has filled the disk. A file system that cannot do that is no
// error: it only does not help.
func (p *PendingFile) Reserve(bytes int64) error {
	err := unix.Fallocate(int(p.f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, bytes)
	if err == unix.ENOSPC || err == unix.EDQUOT {
		return fmt.Errorf("reserve space for %s: %w", p.name, err)
	}
	return nil
}

// publish gives the file its content and its name, in one step for all who look
// for it. That survives a crash of the process, not of the machine.
func (p *PendingFile) publish(data []byte) error {
	if _, err := p.f.Write(data); err != nil {
		return err
	}
	if err := os.Rename(p.f.Name(), filepath.Join(p.dir, p.name)); err != nil {
		return err
	}
	p.content = data
	return nil
}

// Published returns the file's content, or nil until it has its name. It accepts a nil file.
func (p *PendingFile) Published() []byte {
	if p == nil {
		return nil
	}
	return p.content
}

// PublishJSON publishes v, which errors call what.
func (p *PendingFile) PublishJSON(what string, v any) error {
	b, err := json.Marshal(v)
	if err == nil {
		err = p.publish(b)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", what, err)
	}
	return nil
}

func (p *PendingFile) Close() { p.f.Close() }

// WriteFileDurably survives a power cut once it returns. The rename comes
// before the fsync on purpose: on a journaling file system one commit then
// carries both. The price is that a power cut in between may leave a file with
// torn content: readers of durable files must take one that they can't parse
// for one that isn't there.
func WriteFileDurably(dir, name string, data []byte) error {
	p, err := NewPendingFile(dir, name)
	if err != nil {
		return err
	}
	defer p.Close()
	if err := p.publish(data); err != nil {
		return err
	}
	if err := p.f.Sync(); err != nil {
		return err
	}
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer d.Close()
	return d.Sync()
}

func Exists(dir, name string) (bool, error) {
	_, err := os.Lstat(filepath.Join(dir, name))
	if err == nil {
		return true, nil
	}
	if os.IsNotExist(err) {
		return false, nil
	}
	return false, fmt.Errorf("look for %s: %w", name, err)
}

func ReadSpec(dir string) (wire.Spec, error) {
	f, err := os.Open(filepath.Join(dir, SpecFile))
	if err != nil {
		return wire.Spec{}, fmt.Errorf("read spec: %w", err)
	}
	defer f.Close()
	return DecodeSpec(f)
}

// DecodeSpec is ReadSpec for a file that is open already, such as the result of LockForShim.
func DecodeSpec(f *os.File) (wire.Spec, error) {
	var s wire.Spec
	b, err := io.ReadAll(f)
	if err != nil {
		return s, fmt.Errorf("read spec: %w", err)
	}
	if err := json.Unmarshal(b, &s); err != nil {
		return s, fmt.Errorf("%w: %w", wire.ErrSpec, err)
	}
	wire.ApplyDefaults(&s)
	return s, s.Validate()
}

// ReadExit gives the verdict in dir, or false while there is none. One torn by a
// power cut, before anybody was told of it, counts as none.
func ReadExit(dir string) (wire.Exit, bool, error) {
	b, err := os.ReadFile(filepath.Join(dir, ExitFile))
	if errors.Is(err, fs.ErrNotExist) {
		return wire.Exit{}, false, nil
	}
	if err != nil {
		return wire.Exit{}, false, fmt.Errorf("read exit: %w", err)
	}
	e, ok := ParseExit(b)
	return e, ok, nil
}

// ParseExit decodes the content of an exit file. It returns false for a torn one.
func ParseExit(b []byte) (e wire.Exit, ok bool) {
	if json.Unmarshal(b, &e) != nil {
		return wire.Exit{}, false
	}
	if e.Cause == "" {
		e.Cause, e.CancelReason = exitcause.OfReleased(string(e.Kind), e.Detail)
	}
	return e, true
}

// WriteExit puts the verdict into a file prepared for it, or a new one if to is nil. It
// survives a crash of every process, not a power cut: what the command left in its
// workspace may be gone then too, and the daemon, which commits both, must not take
// the verdict for more than that.
func WriteExit(dir string, e wire.Exit, to *PendingFile) (err error) {
	e.Cause = cmp.Or(e.Cause, exitcause.Other)
	if to == nil {
		if to, err = NewPendingFile(dir, ExitFile); err != nil {
			return fmt.Errorf("write exit: %w", err)
		}
	}
	defer to.Close()
	return to.PublishJSON("exit", e)
}
