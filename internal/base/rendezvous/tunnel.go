package rendezvous

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"path"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/base/detach"
)

const (
	// retryPause keeps a client that repeats its calls from flooding the host with logins.
	retryPause = 2 * time.Second
	// maxDoublings limits how the pause grows while new logins fail.
	maxDoublings = 3
	loginLimit   = time.Minute
)

// runOwn runs a cluster's program. After a purge of scratch space, another user may have its path.
const runOwn = `p=$1; ` + IsOwnProgram + ` && exec "$@"; echo "skerry: $p is missing or belongs to another user; run: skerry up" >&2; exit 1`

type noticeKey struct{}

// WithNotice returns a context whose calls report a refused login when they are repeated.
// Otherwise a listener would wait for a new login, and not say so.
func WithNotice(ctx context.Context, notify func(error)) context.Context {
	return context.WithValue(ctx, noticeKey{}, notify)
}

// tunnel starts one ssh at a time.
type tunnel struct {
	Place
	mu sync.Mutex
	// err is the last attempt's error, which is returned until next.
	err  error
	next time.Time
	// failedLogins counts the consecutive failures that did not use a shared login.
	failedLogins int
	// final is set after a refusal that could not be recorded. No new login can clear it.
	final    bool
	notified bool
}

func (t *tunnel) dial(ctx context.Context) (net.Conn, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.final || time.Now().Before(t.next) {
		t.notify(ctx)
		return nil, t.err
	}
	conn, err := t.connect(ctx)
	t.err = err
	if err == nil {
		t.failedLogins, t.notified = 0, false
	} else if ctx.Err() == nil {
		t.next = time.Now().Add(retryPause << min(t.failedLogins/2, maxDoublings))
	}
	return conn, err
}

func (t *tunnel) notify(ctx context.Context) {
	if notify, ok := ctx.Value(noticeKey{}).(func(error)); ok && !t.notified && IsRefusal(t.err) {
		t.notified = true
		notify(errors.Unwrap(t.err))
	}
}

// connect logs in only if the last login was not refused.
func (t *tunnel) connect(ctx context.Context) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, loginLimit)
	defer cancel()
	ssh := NewSSH(ctx, t.Host, true)
	defer ssh.awaitTurn(ctx)()
	refusal := ssh.Refusal()
	switch {
	case refusal != nil:
		ssh, t.failedLogins = ssh.WithoutLogin(), 0
	case ssh.loggedIn():
		t.failedLogins = 0
	default:
		t.failedLogins++
	}
	conn, err := t.open(ctx, ssh)
	exit, exited := errors.AsType[*earlyExit](err)
	if !exited {
		return conn, err
	}
	if exit.code != SSHFailed {
		return nil, t.explain(exit.stderr)
	}
	if refusal == nil {
		refusal = ssh.NoteFailure(exit.stderr)
		t.final = refusal != nil && ssh.Refusal() == nil
	}
	if refusal == nil || strings.Contains(exit.stderr, sessionRefused) {
		return nil, t.explain(exit.stderr)
	}
	return nil, dialError(refusal)
}

// earlyExit means that ssh ended before the relay had started.
type earlyExit struct {
	code   int
	stderr string
}

// Error implements error.
func (e *earlyExit) Error() string { return e.stderr }

// open returns a connection that outlives ctx.
func (t *tunnel) open(ctx context.Context, ssh SSH) (net.Conn, error) {
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, kill)()
	cmd := ssh.Command(life, "sh", "-c", runOwn, "sh", path.Join(t.Dir, Program), DialCommand, t.Dir)
	var stderr bytes.Buffer
	pipe, output := io.Pipe()
	// After Ctrl-C, the client still needs its connection to clean up.
	cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = output, &stderr, detach.Session()
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		kill()
		return nil, failure("%v; install OpenSSH's client", err)
	}
	go func() { _ = cmd.Wait(); kill(); _ = output.Close() }()
	out := bufio.NewReader(pipe)
	for line := ""; !strings.HasSuffix(line, Marker+"\n"); {
		if line, err = out.ReadString('\n'); err != nil {
			return nil, &earlyExit{cmd.ProcessState.ExitCode(), stderr.String()}
		}
	}
	near, far := net.Pipe() // unlike the process's pipes, it has deadlines everywhere
	go func() { _, _ = io.Copy(in, far); _ = in.Close(); kill() }()
	go func() { _, _ = io.Copy(far, out); _, _ = far.Close(), pipe.Close() }()
	return near, nil
}

// sessionRefused is what ssh prints at MaxSessions, before it tries a new login.
const sessionRefused = "Session open refused"

func (t *tunnel) explain(stderr string) error {
	stderr = strings.TrimSpace(stderr)
	last := stderr[strings.LastIndexByte(stderr, '\n')+1:]
	if text, ours := strings.CutPrefix(last, "skerry: "); ours {
		return failure("on %s, %s", t.Host, text)
	}
	if strings.Contains(stderr, sessionRefused) {
		return failure("your login on %s has reached the server's MaxSessions; end other skerry commands or ssh sessions", t.Host)
	}
	return failure("ssh to %s failed (%s); log in again with: skerry up", t.Host, cmp.Or(last, "no response"))
}
