package shim

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"skerry.internal/internal/linux/exitcause"
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/execlog"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// process is one supervised command: its log, input, deadlines and verdict. All fields belong to one goroutine.
type process struct {
	dir  string
	spec wire.Spec
	mode mode
	// served is set if its instance's shim supervises it.
	served bool

	child    launched
	log      *execlog.Writer
	pump     *pump
	server   *server
	quota    *quotaWatch // nil: none
	input    *input      // nil unless it is interactive
	connects connects
	network  network
	holder   *holder // may be nil

	identity execdir.Identity
	exitFile *execdir.PendingFile
	leader   int // host pid of the command, 0 before it is ready

	started  time.Time
	ended    time.Time
	deadline time.Time // of the command, or of the set-up before it
	killAt   time.Time // set once SIGTERM was sent
	killed   bool
	gentle   bool // init was asked to kill all, see kill
	hungUp   bool // the terminal was, before the command ran
	// disconnected is set when init has closed the control socket.
	disconnected bool

	out   outcome
	notes []string // for the verdict's detail
	// killRequested is set when the daemon has asked for an end without a grace time.
	killRequested bool
}

func newProcess(dir string) *process {
	return &process{dir: dir, child: launched{control: -1, out: -1, err: -1}}
}

func (p *process) path(name string) string { return filepath.Join(p.dir, name) }

// supervise runs the execution to its verdict. It calls choose when it has read the spec.
func (p *process) supervise(choose func() mode) error {
	lock, err := execdir.LockForShim(p.dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if err := refuseIfDone(p.dir); err != nil {
		return err
	}
	p.started = time.Now()
	p.deadline = p.started.Add(wire.SetupLimit)
	p.spec, err = execdir.DecodeSpec(lock)
	if err != nil {
		p.ended = time.Now()
		return p.record(wire.Exit{Kind: wire.KindStartFailed, Detail: err.Error()})
	}
	p.input = newInput(p.spec.Input, p.hangUp)
	p.holder = dialHolder(p.spec.Holder)
	p.mode = choose()
	if err := p.mode.start(); err != nil {
		p.out.broken = err.Error()
		if errors.Is(err, wire.ErrRootNotMounted) {
			p.out.brokenCause = exitcause.RootNotMounted
		}
	} else {
		p.loop()
	}
	if p.ended.IsZero() {
		p.ended = time.Now()
	}
	return p.mode.finish()
}

// refuseIfDone keeps an execution from being run twice (I3).
func refuseIfDone(dir string) error {
	for _, name := range []string{execdir.VoidFile, execdir.ExitFile, execdir.ShimFile} {
		found, err := execdir.Exists(dir, name)
		if err != nil {
			return err
		}
		if found {
			return fmt.Errorf("%w: %s exists", ErrRefused, name)
		}
	}
	return nil
}

// exitReserve is more than a verdict needs, details included.
const exitReserve = 8 << 10

// openFiles creates the log, and the file that becomes the verdict.
func (p *process) openFiles() (err error) {
	if err := os.Mkdir(p.path(execdir.LogDir), 0o700); err != nil && !os.IsExist(err) {
		return fmt.Errorf("make log directory: %w", err)
	}
	p.log = execlog.NewWriter(p.path(execdir.LogDir), p.spec.Log)
	if p.exitFile, err = execdir.NewPendingFile(p.dir, execdir.ExitFile); err != nil {
		return err
	}
	// A command that fills the disk must not lose its own verdict thereby (I2).
	return p.exitFile.Reserve(exitReserve)
}

// startTimeout replaces the set-up's deadline with the command's.
func (p *process) startTimeout() {
	p.deadline = time.Time{}
	if p.spec.Timeout > 0 {
		p.deadline = p.started.Add(p.spec.Timeout)
	}
}

func (p *process) status() wire.Status {
	s := wire.Status{State: wire.StateRunning, ShimPID: os.Getpid(), LeaderPID: p.leader, Stopping: p.out.cause, Log: p.log.Snapshot()}
	if p.leader != 0 {
		s.Started = p.started
	}
	if p.input != nil {
		s.InputBytes = p.input.total
	}
	return s
}
