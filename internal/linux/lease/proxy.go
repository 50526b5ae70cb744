package lease

import (
	"errors"
	"io"
	"time"

	"golang.org/x/sys/unix"
)

// ProxyCommand is the subcommand of runnerd-shim. The key and the claimed groups follow it.
const ProxyCommand = "lease"

// callerPatience limits how long devices are idle for a caller that is paused, or has died while
// the daemon was down. One that lives then requests another lease.
const callerPatience = 5 * time.Second

// Proxy runs a caller's command in the sandbox that has the devices, and exits as that does.
func Proxy(key string, groups []string) { proxy(key, groups).exit() }

func proxy(key string, groups []string) *End {
	unused := &End{Code: CodeNoDevice, Text: "the caller did not respond, so nothing ran"}
	expiry := time.AfterFunc(callerPatience, unused.exit)
	caller, variables := fetchCaller(key)
	refuse := func(end *End) *End {
		_ = caller.send(Reply{End: end}) // it may have ended
		return end
	}
	if err := checkPeer(caller, groups); err != nil {
		return refuse(Failure(err))
	}
	_ = caller.send(Reply{Ready: true}) // the next step notices a failure
	c, files, err := receiveCommand(caller)
	if err != nil && !errors.Is(err, io.EOF) {
		return refuse(Failure(err))
	}
	if err != nil || !expiry.Stop() || caller.send(Reply{Running: true}) != nil {
		return unused
	}
	catchSignals() // a stop signals the command too, which has its grace time only while this process lives
	pid, failed := c.start(files, variables)
	if failed != nil {
		return refuse(failed)
	}
	for _, fd := range files {
		_ = unix.Close(fd)
	}
	go deliverSignals(caller, pid)
	return await(pid)
}

func fetchCaller(key string) (conn, Variables) {
	for ; ; time.Sleep(firstRetry) {
		daemon, err := dial(Request{Stage: Fetch, Key: key})
		if err != nil {
			continue
		}
		var v Variables
		files, err := daemon.receive(&v)
		daemon.close()
		if err == nil && len(files) == 1 && unix.SetNonblock(files[0], false) == nil {
			return conn(files[0]), v
		}
	}
}

func await(pid int) *End {
	for {
		var status unix.WaitStatus
		switch _, err := unix.Wait4(pid, &status, 0, nil); {
		case errors.Is(err, unix.EINTR):
		case err != nil:
			return Failure(err)
		case status.Signaled():
			return &End{Signal: int(status.Signal())}
		default:
			return &End{Code: status.ExitStatus()}
		}
	}
}
