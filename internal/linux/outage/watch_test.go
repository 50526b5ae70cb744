package outage

import (
	"io"
	"os"
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// connectTo makes the test binary a daemon that connects its descriptor 3, and waits for the end of its input.
const connectTo = "OUTAGE_TEST_CONNECT_TO"

func TestMain(m *testing.M) {
	if address := os.Getenv(connectTo); address != "" {
		if err := unix.Connect(3, &unix.SockaddrUnix{Name: address}); err != nil {
			panic(err)
		}
		_, _ = io.Copy(io.Discard, os.Stdin)
		return
	}
	m.Run()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// attended is a Watch with a daemon. The test has the daemon's end too, so that end outlasts the
// process, as it does for a while after a kill.
type attended struct {
	Watch
	*Presence
	t       *testing.T
	dir     string
	process *exec.Cmd
}

func attend(t *testing.T) *attended {
	listener, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	must(t, err)
	defer unix.Close(listener)
	must(t, unix.Bind(listener, &unix.SockaddrUnix{})) // the kernel chooses a name
	must(t, unix.Listen(listener, 1))
	address, err := unix.Getsockname(listener)
	must(t, err)
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	must(t, err)
	end := os.NewFile(uintptr(fd), "supervisor")
	t.Cleanup(func() { _ = end.Close() })

	a := &attended{t: t, dir: t.TempDir(), process: exec.Command(os.Args[0])}
	a.process.Env, a.process.ExtraFiles = append(os.Environ(), connectTo+"="+address.(*unix.SockaddrUnix).Name), []*os.File{end}
	_, err = a.process.StdinPipe()
	must(t, err)
	must(t, a.process.Start())
	t.Cleanup(func() { _, _ = a.process.Process.Kill(), a.process.Wait() })
	conn, _, err := unix.Accept4(listener, unix.SOCK_CLOEXEC)
	must(t, err)
	a.Attend(conn, Sandbox{Log: &Log{Dir: a.dir}})
	t.Cleanup(a.Watch.Close)
	a.Presence, _, err = Attend(end)
	must(t, err)
	return a
}

// kill leaves a zombie.
func (a *attended) kill() {
	must(a.t, a.process.Process.Kill())
	must(a.t, unix.Waitid(unix.P_PID, a.process.Process.Pid, &unix.Siginfo{}, unix.WEXITED|unix.WNOWAIT, nil))
}

func TestASandboxThatEndsBeforeItsDaemonsConnectionIsMarked(t *testing.T) {
	for name, c := range map[string]struct {
		fate func(*attended)
		down bool
	}{
		"runs":    {func(*attended) {}, false},
		"exits":   {(*attended).kill, true},
		"is gone": {func(a *attended) { a.kill(); _ = a.process.Wait() }, true},
		"stops":   {func(a *attended) { must(a.t, a.Presence.Close()) }, true},
	} {
		t.Run(name, func(t *testing.T) {
			for _, reports := range [][]Use{nil, {Busy}, {Busy, NoConnection}, {Busy, NoConnection, Busy}, {Busy, Idle}, {Busy, Idle, Busy}} {
				a, began, use := attend(t), time.Now(), NoConnection
				for _, use = range reports {
					must(t, a.SetUse(use))
				}
				c.fate(a)
				a.Watch.Close()
				fault, idle := Find(began, time.Time{}, a.dir), FindIdle(began, time.Time{}, a.dir)
				if (fault != "") != (c.down && use == Busy) || (idle != "") != (c.down && use == Idle) {
					t.Errorf("after the reports %c: got the fault %q and the suspicion %q", reports, fault, idle)
				}
			}
		})
	}
}

func TestABrokenConnectionHitsACommandThatEndedLongBeforeTheSupervisorNoticed(t *testing.T) {
	var b brief
	b.note(message{kind: msgBusy, file: -1})
	b.listener.fd, b.useSince = -1, b.useSince.Add(-time.Hour)
	log := &Log{Dir: t.TempDir()}
	w := Watch{sandbox: Sandbox{Log: log}, daemon: &os.File{}}
	w.begin(w.daemon, b)
	for ended, hit := range map[time.Duration]bool{time.Minute: true, 2 * time.Hour: false} {
		if got := Find(time.Time{}, time.Now().Add(-ended), log.Dir); (got != "") != hit {
			t.Errorf("a command that ended %v ago: got %q", ended, got)
		}
	}
}
