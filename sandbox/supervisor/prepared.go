package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

const (
	// preparedPrefix starts the names of a prepared sandbox's directory and cgroups.
	preparedPrefix = "prepared_"
	// prepareLimit limits the wait for a sandbox, during which an execution cannot be
	// cancelled. The ordinary launch then takes over and reports the cause.
	prepareLimit = 15 * time.Second
)

// prepared is the daemon's side of a prepared sandbox.
type prepared struct {
	dir      string
	template Spec
	built    chan struct{} // closed when the fields below are final
	host     string        // see hostState
	shim     *warmShim
	ready    bool
}

func newPrepared(parent string, spec *Spec) *prepared {
	name := fmt.Sprintf("%s%d_%016x", preparedPrefix, os.Getpid(), rand.Uint64())
	return &prepared{dir: filepath.Join(parent, name), template: template(spec, name), built: make(chan struct{})}
}

// build returns when the sandbox waits for its command or has failed.
func (s *prepared) build(ctx context.Context, start func() (*warmShim, error)) {
	defer close(s.built)
	err := makeStandIn(&s.template)
	if err != nil {
		return
	}
	if s.host, err = hostState(&s.template); err != nil {
		return
	}
	if s.shim, err = start(); err != nil {
		return
	}
	if os.Mkdir(s.dir, 0o700) != nil || prepareDir(ctx, s.dir, s.template) != nil {
		return
	}
	socket := s.shim.stdin
	_ = socket.SetDeadline(time.Now().Add(prepareLimit))
	_, err = socket.WriteString(s.dir + "\n")
	s.ready = err == nil && s.receive(wire.MsgReady) && socket.SetDeadline(time.Time{}) == nil
}

func (s *prepared) receive(want byte) bool {
	var b [1]byte
	n, _ := s.shim.stdin.Read(b[:])
	return n == 1 && b[0] == want
}

// matches reports whether a sandbox built for spec now would be the same.
func (s *prepared) matches(spec *Spec) bool {
	if !reflect.DeepEqual(s.template, template(spec, s.template.ID)) {
		return false
	}
	<-s.built
	host, err := hostState(&s.template)
	return err == nil && host == s.host
}

// assign starts the command. It returns nil if the sandbox will never run it, and an
// error if no other can.
func (s *prepared) assign(dir string, spec *Spec) (*Handle, error) {
	if !s.ready {
		return nil, nil
	}
	defer s.shim.stdin.Close()
	if private := spec.Parts.Private; private != "" {
		if err := handOver(private, s.template.Parts.Private); err != nil {
			return nil, fmt.Errorf("move %s into the prepared sandbox: %w", private, err)
		}
	}
	if spec.Log.WaitForReader {
		OpenLog(s.dir).Expect() // the sandbox may have waited for long
	}
	err := json.NewEncoder(s.shim.stdin).Encode(wire.Assignment{Dir: dir, Process: spec.Parts.Process, Timeout: spec.Timeout, Quota: spec.Quota})
	if err != nil || !s.receive(wire.MsgGo) {
		// The shim has exited, possibly after its rename.
		if renamed, err := execdir.Exists(dir, execdir.SpecFile); !renamed && err == nil {
			return nil, nil
		}
	}
	return &Handle{dir: dir, end: s.shim.end}, nil
}

// discard ends an unused sandbox.
func (s *prepared) discard() {
	defer os.RemoveAll(s.template.Parts.Private) // the stand-in, if any
	if <-s.built; s.shim == nil {
		return
	}
	s.shim.stdin.Close()
	select {
	case <-s.shim.end.reaped:
		removePrepared(s.dir)
	case <-time.After(prepareLimit): // a hung file system; the shim cleans up later
	}
}

// removePrepared removes what a killed shim left. It does not kill by cgroup,
// because dir may be a copy whose original is in use.
func removePrepared(dir string) {
	if _, err := os.Lstat(dir); err != nil || errors.Is(execdir.ProbeLock(dir), execdir.ErrLocked) {
		return
	}
	_, _ = EndAbandoned(dir)
	spec, _ := execdir.ReadSpec(dir)
	for _, c := range spec.Cgroups {
		for try := 0; errors.Is(unix.Rmdir(c.Path), unix.EBUSY) && try < 500; try++ {
			time.Sleep(10 * time.Millisecond) // the leader is still exiting
		}
	}
	_ = os.RemoveAll(dir)
}
