package shim

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"skerry.internal/internal/exitcause"
	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// pipeLimit bounds the wait for the pipes' end once every process is dead. It
// only ever passes if something outside the sandbox got hold of a pipe.
const pipeLimit = 2 * time.Second

// backgroundOutput is how long the output of an instance's command is kept after its end.
const backgroundOutput = 50 * time.Millisecond

// finish writes the verdict. By now no process of the command is alive.
func (r *run) finish(broken string) error {
	if r.standby != nil && r.standby.assigned == nil {
		return r.discard()
	}
	r.out.broken = cmp.Or(r.out.broken, broken)
	if r.ended.IsZero() {
		r.ended = time.Now()
	}
	notes := r.notes
	r.closePipes(&notes)
	r.out.oomKills += r.cgroups.OomKills()
	r.noteFullProject()
	usage := r.usage()
	if !r.endsEarly() {
		r.cgroups.Kill()
		if err := r.cgroups.Remove(); err != nil {
			notes = append(notes, err.Error())
		}
	}
	exit := r.out.verdict()
	if r.out.oomKills > 0 && exit.Kind != wire.KindOOMKilled && r.instance == nil { // a process pool may wait for its lost worker
		notes = append(notes, oomKilled(r.out.oomKills).Detail)
	}
	exit.Started, exit.Ended = r.started, r.ended
	exit.Usage, exit.LeftoverProcesses = usage, r.out.leftover
	if r.guest != nil {
		exit.PID = r.guest.pid
	}
	if r.input != nil {
		r.input.shut()
		exit.InputBytes = r.input.total
	}
	if r.log != nil {
		if err := r.log.Close(); err != nil {
			notes = append(notes, "part of the output could not be kept: "+err.Error())
		}
		exit.Log = r.log.Snapshot()
	}
	exit.Detail = joinDetail(exit.Detail, notes)
	r.server.close()
	return execdir.WriteExit(r.dir, exit, r.exitFile)
}

// closePipes waits for the last output. Before init said hello the pipes carry
// what bwrap has to say about a sandbox that it could not set up.
func (r *run) closePipes(notes *[]string) {
	if r.pump != nil {
		// Init and bubblewrap still hold the pipes, or an instance's background processes do.
		held := r.endsEarly() || r.guest != nil && !r.pump.wait(backgroundOutput)
		if !r.pump.finish(held) {
			*notes = append(*notes, "an output pipe was still held open after the end of all processes")
		}
		return
	}
	if r.child.err < 1 || r.guest != nil {
		return
	}
	f := os.NewFile(uintptr(r.child.err), "stderr")
	defer f.Close()
	b, _ := io.ReadAll(io.LimitReader(f, 4<<10))
	said := strings.TrimSpace(string(b))
	if r.spec.Launch == wire.LaunchConnect && r.out.broken == "" && r.out.cause == "" {
		r.out.broken = "the sandbox's init ended before it was ready"
		return
	}
	if r.out.broken == "" && r.out.cause == "" {
		r.out.broken = fmt.Sprintf("the sandbox could not be set up: %s (%s)", said, describe(r.reaper.hostStatus()))
		if strings.Contains(said, "Can't chdir to") { // bubblewrap reports only text
			r.out.brokenCause = exitcause.ChdirFailed
		}
	}
}

func joinDetail(detail string, notes []string) string {
	if detail != "" {
		notes = append([]string{detail}, notes...)
	}
	return strings.Join(notes, "; ")
}

// usage is asked for when all processes are dead and the groups still there.
func (r *run) usage() wire.Usage {
	var u wire.Usage
	switch {
	case r.out.usage != nil:
		u = *r.out.usage
	case r.reaper != nil:
		u = r.reaper.usage()
	}
	u.PeakMemoryBytes = r.cgroups.PeakMemory()
	if user, system, ok := r.cgroups.CPUTime(); ok && user+system > u.UserMicros+u.SystemMicros {
		u.UserMicros, u.SystemMicros = user, system
	}
	return u
}
