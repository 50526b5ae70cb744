package rendezvous

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"time"

	"skerry.internal/internal/base/detach"
	"skerry.internal/internal/base/shellword"
)

// Marker ends the line before a remote command's own output. Login scripts may print before it.
const Marker = "--- skerry ---"

// SSHFailed is the exit code of an ssh that could not connect.
const SSHFailed = 255

// SSH returns a command that runs argv on host through the system's ssh. In batch mode it asks for no password.
func SSH(ctx context.Context, host string, batch bool, argv ...string) *exec.Cmd {
	args := []string{"-T", "-x", "-o", "ClearAllForwardings=yes"}
	if batch {
		args = append(args, "-o", "BatchMode=yes")
	}
	settings, _ := exec.CommandContext(ctx, "ssh", "-G", "--", host).Output() // the real call reports errors
	for _, option := range missingOptions(string(settings)) {
		args = append(args, "-o", option)
	}
	cmd := exec.CommandContext(ctx, "ssh", append(args, "--", host, shellword.ForLogin(argv...))...)
	cmd.WaitDelay = time.Second // a shared connection can inherit the pipes
	return cmd
}

// missingOptions completes the user's configuration, as ssh -G prints it, without overriding a choice.
func missingOptions(settings string) (options []string) {
	has := func(prefix string) bool { return strings.Contains("\n"+settings, "\n"+prefix) }
	if has("remotecommand ") {
		options = append(options, "RemoteCommand=none")
	}
	if has("serveraliveinterval 0") {
		options = append(options, "ServerAliveInterval=10")
	}
	if has("connecttimeout none") {
		options = append(options, "ConnectTimeout=20")
	}
	// One login then serves all commands. A socket's path has 104 bytes, of which ssh adds 57.
	home, _ := os.UserHomeDir()
	dir := filepath.Join(home, ".ssh")
	if _, err := os.Stat(dir); err == nil && !has("controlpath ") && runtime.GOOS != "windows" && len(dir) <= 40 && shellword.Quote(dir) == dir {
		options = append(options, "ControlMaster=auto", "ControlPersist=1h", "ControlPath="+dir+"/sk-%C")
	}
	return options
}

const (
	// retryPause keeps a client that repeats its calls from flooding the host with logins.
	retryPause = 2 * time.Second
	loginLimit = time.Minute
)

// runOwn runs a cluster's program. After a purge of scratch space, another user may have its path.
const runOwn = `p=$1; ` + IsOwnProgram + ` && exec "$@"; echo "skerry: $p is missing or belongs to another user; run: skerry up" >&2; exit 1`

// tunnel starts one ssh at a time.
type tunnel struct {
	Place
	mu     sync.Mutex
	failed time.Time
	err    error
}

func (t *tunnel) dial(ctx context.Context) (conn net.Conn, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.failed) < retryPause {
		return nil, t.err
	}
	if conn, t.err = t.open(ctx); t.err != nil && ctx.Err() == nil {
		t.failed = time.Now()
	}
	return conn, t.err
}

func (t *tunnel) open(ctx context.Context) (net.Conn, error) {
	life, kill := context.WithCancel(context.WithoutCancel(ctx))
	login, cancel := context.WithTimeout(ctx, loginLimit)
	defer cancel()
	defer context.AfterFunc(login, kill)()
	cmd := SSH(life, t.Host, true, "sh", "-c", runOwn, "sh", path.Join(t.Dir, Program), DialCommand, t.Dir)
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
			return nil, t.refusal(stderr.String())
		}
	}
	near, far := net.Pipe() // unlike the process's pipes, it has deadlines everywhere
	go func() { _, _ = io.Copy(in, far); _ = in.Close(); kill() }()
	go func() { _, _ = io.Copy(far, out); _, _ = far.Close(), pipe.Close() }()
	return near, nil
}

func (t *tunnel) refusal(stderr string) error {
	stderr = strings.TrimSpace(stderr)
	last := stderr[strings.LastIndexByte(stderr, '\n')+1:]
	if text, ours := strings.CutPrefix(last, "skerry: "); ours {
		return failure("on %s, %s", t.Host, text)
	}
	if strings.Contains(stderr, "Session open refused") {
		return failure("your login on %s has reached the server's MaxSessions; end other skerry commands or ssh sessions", t.Host)
	}
	return failure("ssh to %s failed (%s); log in again with: skerry up", t.Host, cmp.Or(last, "no response"))
}
