package shim

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// ErrRefused says that the execution already ran, or was declared void.
var ErrRefused = errors.New("execution refused")

// Supervise is the shim: it runs the execution in dir to its end. It must be
// called on the process's main goroutine. A second shim for the same directory
// returns at once, without an error, so that starting twice is harmless. For dir
// "-" the shim is a warm one, see Launcher.
func Supervise(dir string) error {
	runtime.LockOSThread() // bwrap's life hangs on this thread's
	if dir == wire.WarmDir {
		var err error
		if dir, err = awaitDir(); dir == "" || err != nil {
			return err
		}
	}
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.Chdir(dir) // names stay short: a socket's may have 108 bytes
	}
	if err != nil {
		return fmt.Errorf("supervise: %w", err)
	}
	p := newProcess(".")
	err = p.supervise(func() mode { return modeOf(p, dir) })
	if p.mode != nil {
		defer p.mode.release()
	}
	if errors.Is(err, execdir.ErrLocked) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("supervise %s: %w", dir, err)
	}
	// The end of standard error tells the daemon that there is a verdict, a
	// little earlier than the end of the process does.
	unix.Close(unix.Stderr)
	return nil
}

// awaitDir gets ready and waits for the directory; it is empty if there is no
// work, which isn't an error.
func awaitDir() (string, error) {
	// What is used here for the first time is then fast in earnest.
	var spec wire.Spec
	_ = json.Unmarshal([]byte(`{"files":[{"name":"a"}],"log":{},"limits":{}}`), &spec)
	_, _ = json.Marshal(wire.Exit{})
	line, err := bufio.NewReader(io.LimitReader(os.Stdin, unix.PathMax+1)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", fmt.Errorf("wait for work: %w", err)
	}
	dir, complete := strings.CutSuffix(line, "\n")
	if !complete {
		return "", nil // the daemon died, or has no work
	}
	return dir, nil
}
