package sandboxinit

import (
	"errors"
	"os"
	"path"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/sudo"
)

// maxSudoServers limits the processes that init starts for the sandbox's own requests.
const maxSudoServers = 256

// linkSudo leaves alone a file of the image. Without a sudo user, it removes the link that a snapshot brought.
func linkSudo(wanted bool) {
	if target, _ := os.Readlink(sudo.Link); target == os.Args[0] && !wanted {
		_ = unix.Unlink(sudo.Link)
	} else if wanted && os.MkdirAll(path.Dir(sudo.Link), 0o755) == nil {
		_ = os.Symlink(os.Args[0], sudo.Link)
	}
}

// acceptSudo starts a server for each connection. Init reads nothing from one.
func (in *instance) acceptSudo(listener *os.File) {
	raw, err := listener.SyscallConn()
	if err != nil {
		return
	}
	for slots := make(chan struct{}, maxSudoServers); ; {
		var client int
		_ = raw.Read(func(fd uintptr) bool { // the listener is never closed
			client, _, err = unix.Accept4(int(fd), unix.SOCK_CLOEXEC)
			return !errors.Is(err, unix.EAGAIN)
		})
		if err != nil { // there is no free descriptor
			time.Sleep(100 * time.Millisecond)
			continue
		}
		select {
		case slots <- struct{}{}:
			in.startSudo(client, func() { <-slots })
		default:
		}
		unix.Close(client)
	}
}

// startSudo calls done when the server has ended or failed to start.
func (in *instance) startSudo(client int, done func()) {
	args := []string{os.Args[0], "sudo-serve", in.defaults.SudoUser, strconv.FormatBool(in.defaults.KeepGroups)}
	plan, err := newLeaderPlan(args[:1], args, []string{"GOMAXPROCS=1"}, in.config.Limits)
	var ended <-chan ending
	if err == nil {
		plan.stdio, plan.caps.needed, plan.unmarked = []int{client, client, client}, false, true
		_, ended, err = in.fork(plan)
	}
	if err != nil {
		done()
		return
	}
	go func() {
		defer done()
		<-ended
		_ = plan.awaitExec(args[0]) // the client reports a connection that ends early
	}()
}
