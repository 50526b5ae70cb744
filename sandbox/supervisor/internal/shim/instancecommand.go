package shim

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/execdir"
	"skerry.internal/sandbox/supervisor/internal/memwatch"
	"skerry.internal/sandbox/supervisor/internal/proc"
	"skerry.internal/sandbox/supervisor/internal/wire"
)

// instanceCommand is the mode of a command that an instance's init starts, over a session socket.
type instanceCommand struct {
	p  *process
	in *instance
	// conn is the connection on which the daemon asked for it.
	conn int
	// These are the instance's. oomKills is its count when the command started.
	instanceDir string
	cgroups     proc.Cgroups
	forward     *wire.Forward
	limits      wire.Limits
	oom         *proc.OOMCounter
	oomKills    proc.OOMKills
	memory      *memwatch.Watch

	// refusedForks is the instance's count when the command started.
	refusedForks int64

	pid uint32 // in the instance
	// stopping becomes readable when the instance stops. It is -1 unless the command has its own grace time.
	stopping int
	notified bool
}

// mode needs the spec.
func (c *instanceCommand) mode() mode {
	if c.p.spec.Main != nil {
		return &mainCommand{instanceCommand: c}
	}
	return c
}

func (c *instanceCommand) start() error {
	p := c.p
	p.spec.Forward, p.spec.Limits = c.forward, c.limits
	c.oomKills = c.oom.Read()
	c.refusedForks, _ = c.cgroups.RefusedForks()
	if err := c.startSession(); err != nil {
		return fmt.Errorf("start the command: %w", err)
	}
	p.startOutput()
	p.startTimeout()
	p.checkCancel()
	if p.spec.MainFirst {
		c.stopping, _ = c.in.graceful.add() // otherwise it ends with its instance
	}
	return nil
}

func (c *instanceCommand) startSession() (err error) {
	p, table := c.p, &fdTable{}
	defer table.close()
	var pipes launched
	if err := addStdio(table, p.dir, &p.spec, &pipes); err != nil {
		return err
	}
	p.child.out, p.child.err = pipes.out, pipes.err
	if err := p.openFiles(); err != nil {
		return err
	}
	if p.server, err = c.newServer(); err != nil {
		return err
	}
	if err := execdir.ShareIdentity(c.instanceDir, p.dir, p.identity); err != nil {
		return err
	}
	fds := table.descriptors()
	p.spec.Command.Role = roleOf(&p.spec)
	return wire.StartSession(p.child.control, p.spec.Command, p.spec.Input, int(fds[0]), int(fds[1]), int(fds[2]))
}

func (c *instanceCommand) newServer() (*server, error) {
	if c.p.spec.Relayed {
		return relayed(c.p, c.conn), nil
	}
	return listen(c.p)
}

// roleOf is for the command of an instance.
func roleOf(spec *wire.Spec) wire.Role {
	if spec.Main != nil {
		return wire.RoleMain
	}
	return wire.RoleExec
}

func (c *instanceCommand) descriptors() (end, event int) {
	if c.notified {
		return -1, -1
	}
	return -1, c.stopping
}

func (c *instanceCommand) onEvent() {
	c.notified = true
	c.p.stopWithInstance(*c.in.stopped.Load())
}

func (c *instanceCommand) over() bool { return c.p.disconnected || c.p.killed }

func (c *instanceCommand) receive(msg []byte, pid int) bool {
	switch {
	case pid != c.p.identity.Init.PID:
	case msg[0] == wire.MsgPID && len(msg) == 5:
		c.pid = binary.LittleEndian.Uint32(msg[1:])
		if c.p.spec.Main != nil {
			c.in.holder.send(pid)
		}
		return true
	case msg[0] == wire.MsgEnd:
		c.noteInstanceStop()
	}
	return false
}

// noteInstanceStop cancels a command whose instance stops, whatever status it exits with.
// The instance sets stopped before it signals any process.
func (c *instanceCommand) noteInstanceStop() {
	if why := c.in.stopped.Load(); why != nil {
		c.p.out.cutOff(*why)
	}
}

func (c *instanceCommand) serve(_ int, request []byte, _ int) (reply []byte, handled bool) {
	if string(request) != wire.AskStatus {
		c.memory.Expect() // it may be input
		return nil, false
	}
	status := c.p.status()
	status.LeaderPID, status.PID = 0, c.pid // only init knows the host's
	return encode(status), true
}

func (c *instanceCommand) terminate() { c.p.terminate() }

// kill does nothing, because only init can reach the command's processes.
func (*instanceCommand) kill() {}

// backgroundOutput is how long the output of an instance's command is kept after its end.
const backgroundOutput = 50 * time.Millisecond

func (c *instanceCommand) finish() error {
	p := c.p
	if c.stopping >= 0 {
		defer c.in.graceful.remove(c.stopping)
	}
	c.noteInstanceStop()
	p.out.oomKills = c.oom.Read().Since(c.oomKills)
	held := p.pump != nil && !p.pump.wait(backgroundOutput)
	p.drain(held)
	p.noteRefusedForks(c.cgroups, c.refusedForks)
	exit := p.verdict(*cmp.Or(p.out.usage, &wire.Usage{}))
	exit.PID = c.pid
	return p.record(exit)
}

// release closes what a shim's exit would. It discards what background processes still
// write, because a closed pipe would kill them.
func (c *instanceCommand) release() {
	p := c.p
	p.child.close()
	p.connects.expire(time.Now().Add(connectPatience))
	if p.input != nil && p.input.fd >= 0 {
		unix.Close(p.input.fd)
	}
	if p.pump == nil {
		return
	}
	<-p.pump.done
	unix.Close(p.pump.stop)
	for _, fd := range p.pump.open {
		if p.input != nil && p.input.terminal || unix.SetNonblock(fd, true) != nil {
			unix.Close(fd)
		} else {
			go discard(os.NewFile(uintptr(fd), "output"))
		}
	}
}

func discard(f *os.File) {
	defer f.Close()
	for buf := make([]byte, 4096); ; {
		if _, err := f.Read(buf); err != nil {
			return
		}
	}
}
