package shim

import (
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

// maxUses limits the executions of one shim, and with them what it can accumulate.
const maxUses = 100

// launch starts the host command. A thread cannot leave a mount namespace that the launch
// enters, so a prepared sandbox gets its own thread for that, which lasts until reset.
func (r *run) launch(dir string) (err error) {
	if r.standby == nil || r.spec.StageDir == "" && r.spec.Root == nil {
		r.child, err = launch(dir, &r.spec)
		return err
	}
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		var err error
		r.child, err = launch(dir, &r.spec)
		result <- err
		<-r.standby.over
	}()
	return <-result
}

// reset closes what a torn down execution has left open, and offers the shim to the
// daemon again. It returns false if the shim must exit instead.
func (r *run) reset() bool {
	if !r.reusable() || os.Chdir("/") != nil {
		return false
	}
	fds := append(r.pump.open, r.pump.stop, r.reaper.event, r.initFD, r.child.control, r.standby.parent, r.standby.mark)
	if r.quota != nil {
		fds = append(fds, r.quota.event)
		r.quota.top.Close()
	}
	for _, fd := range fds {
		if fd >= 0 {
			unix.Close(fd)
		}
	}
	r.child.image.Close()
	r.shimFile.Close()
	close(r.standby.over)
	return wire.Send(unix.Stdin, []byte{wire.MsgHello}) == nil
}

// reusable reports whether no child, goroutine or request of the execution is left.
func (r *run) reusable() bool {
	if !r.ranPrepared() || r.pump == nil || len(r.connects.waiting) > 0 {
		return false
	}
	walking := r.quota != nil && r.quota.next.IsZero()
	return !walking && r.pump.wait(pipeLimit)
}
