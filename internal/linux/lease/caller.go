package lease

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sudo"
)

// A caller connects again after these pauses. The last is well below callerPatience.
const (
	firstRetry = 50 * time.Millisecond
	lastRetry  = time.Second
)

// Link keeps the program on a PATH that a login shell or sudo has replaced. In an instance that may
// not lease, it removes the link that a snapshot brought.
func Link() {
	program := path.Join(Dir, BinDir, Name)
	_, err := os.Lstat(program)
	sudo.SetLink("/usr/local/bin/"+Name, program, err == nil)
}

// Main is skerry-lease. It does not return.
func Main(args []string) { call(args).exit() }

func call(args []string) *End {
	o, err := parseOptions(args)
	if errors.Is(err, errHelp) {
		_, _ = os.Stdout.WriteString(usage)
		return &End{}
	}
	if err != nil {
		return Failure(err)
	}
	switch held, err := os.Stat(Dir + "/" + HeldFile); {
	case err != nil:
		return Failure(errors.New("this sandbox may not lease devices; start an instance with --lease-npu"))
	case held.Size() > 0 && o.timeout > 0:
		return Failure(errors.New("--timeout: it is inside another lease; set it for that one, or use timeout(1)"))
	case held.Size() >= int64(o.count): // another lease could wait for this one
		return execute(o.args, func(program string, args []string) error { return syscall.Exec(program, args, os.Environ()) })
	case held.Size() > 0:
		return Failure(fmt.Errorf("--npu: it is inside a lease of %d; request %d for that one", held.Size(), o.count))
	}
	c := &caller{request: o.request()}
	if c.command, err = ownCommand(o.args); err != nil {
		return Failure(err)
	}
	if o.wait > 0 {
		time.AfterFunc(o.wait, func() { c.giveUp(o.wait) })
	}
	return c.run()
}

type caller struct {
	command *command

	// mu is held while the command may be running. Only run's goroutine changes the fields.
	mu      sync.Mutex
	request Request
	waiting string
}

func (c *caller) giveUp(after time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.request.Stage == Queue {
		(&End{Code: CodeNoDevice, Text: fmt.Sprintf("nothing ran: after %v, it was still waiting for %s", after, cmp.Or(c.waiting, "devices"))}).exit()
	}
}

// run repeats the request until it has an end.
func (c *caller) run() *End {
	for delay := firstRetry; ; delay = min(2*delay, lastRetry) {
		stage := c.request.Stage
		daemon, err := dial(c.request)
		if errors.Is(err, os.ErrPermission) || errors.Is(err, unix.EAFNOSUPPORT) {
			return Failure(fmt.Errorf("cannot use a Unix socket: %w; run the command from outside, with --npu", err))
		}
		if err != nil {
			c.waitsFor("the runner's daemon")
		} else if end := c.follow(daemon); end != nil {
			return end
		}
		if stage == c.request.Stage {
			time.Sleep(delay)
		}
	}
}

// follow returns nil if the request must be repeated.
func (c *caller) follow(peer conn) *End {
	defer peer.close()
	for {
		var r Reply
		switch _, err := peer.receive(&r); {
		case err != nil, r.End != nil:
			return r.End
		case r.Ready:
			return c.attend(peer)
		case r.Expired:
			c.request.Key = newKey()
		default:
			c.waitsFor(r.Waiting)
		}
	}
}

// waitsFor writes only to a terminal, because the streams are the command's.
func (c *caller) waitsFor(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, err := unix.IoctlGetTermios(unix.Stderr, unix.TCGETS); err == nil && c.waiting == "" {
		fmt.Fprintln(os.Stderr, Name+": waiting for", what)
	}
	c.waiting = what
}

// attend sends the command, and returns when the proxy has ended.
func (c *caller) attend(proxy conn) *End {
	c.mu.Lock()
	defer c.mu.Unlock()
	signals := catchSignals()
	var forwarding sync.WaitGroup
	defer forwarding.Wait()
	defer close(signals)
	defer signal.Stop(signals)
	if err := c.command.sendTo(proxy); err != nil && !errors.Is(err, unix.EPIPE) {
		return Failure(fmt.Errorf("cannot pass on the command: %w", err))
	}
	var r Reply
	if _, err := proxy.receive(&r); err != nil || !r.Running {
		return r.End
	}
	c.request.Stage = Verdict
	for _, fd := range c.command.Files { // a pipe must end when the command closes it
		if fd != unix.Stderr {
			_ = unix.Close(fd)
		}
	}
	forwarding.Go(func() {
		for sig := range signals {
			_ = proxy.send(sig) // the command may have ended
		}
	})
	_, _ = proxy.receive(&r) // there is a message only if the command did not start
	return r.End
}
