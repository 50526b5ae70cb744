package slurm

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"skerry.internal/internal/testkit/waittest"
)

// host runs shell commands as root, or as an ordinary user in that user's home.
type host struct {
	t         *testing.T
	uid       int
	dir, home string
}

var usedUsers atomic.Int32

func newHost(t *testing.T) *host {
	h := &host{t: t, uid: firstUID + int(usedUsers.Add(1))}
	h.dir, h.home = fmt.Sprint("/run/site", h.uid), fmt.Sprint("/run/home/user", h.uid)
	h.check(os.Mkdir(h.dir, 0o755))
	h.check(os.Mkdir(h.home, 0o700))
	h.check(os.Chown(h.home, h.uid, h.uid))
	t.Cleanup(func() {
		if t.Failed() {
			out, _ := h.rootCommand("tail -n 25 *.log " + h.home + "/pools.state/*/*.log").CombinedOutput()
			t.Logf("%s", out)
		}
		_, _ = os.RemoveAll(h.dir), os.RemoveAll(h.home)
	})
	return h
}

func (h *host) check(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) rootCommand(line string) *exec.Cmd {
	cmd := exec.Command("bash", "-eo", "pipefail", "-c", line)
	cmd.Dir, cmd.Env = h.dir, []string{"PATH=" + os.Getenv("PATH"), "SLURM_CONF=" + h.dir + "/slurm.conf"}
	return cmd
}

func (h *host) command(line string) *exec.Cmd {
	cmd := h.rootCommand(line)
	cmd.Dir, cmd.Env = h.home, append(cmd.Env, "HOME="+h.home, "PATH="+h.home+"/bin:"+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(h.uid), Gid: uint32(h.uid)}}
	return cmd
}

func (h *host) output(cmd *exec.Cmd) string {
	h.t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		h.t.Fatalf("%s: %v\n%s%s", cmd.Args[len(cmd.Args)-1], err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

func (h *host) run(line string) string  { h.t.Helper(); return h.output(h.command(line)) }
func (h *host) root(line string) string { h.t.Helper(); return h.output(h.rootCommand(line)) }

func (h *host) want(line, want string) {
	h.t.Helper()
	if got := h.run(line); got != want {
		h.t.Fatalf("%s: got %q, want %q", line, got, want)
	}
}

func (h *host) refused(line, want string) {
	h.t.Helper()
	if out, err := h.command(line).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
		h.t.Fatalf("%s: %v, want an error with %q:\n%s", line, err, want, out)
	}
}

func (h *host) write(path, text string) {
	h.t.Helper()
	h.check(os.MkdirAll(filepath.Dir(path), 0o755))
	h.check(os.WriteFile(path, []byte(text), 0o755))
}

// start runs a daemon, whose output goes to NAME.log, until it is killed or the test ends.
func (h *host) start(name string, cmd *exec.Cmd) (kill func()) {
	h.t.Helper()
	log, err := os.OpenFile(h.dir+"/"+name+".log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	h.check(err)
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	h.check(cmd.Start())
	kill = func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
	h.t.Cleanup(kill)
	return kill
}

func (h *host) await(line string) {
	h.t.Helper()
	waittest.Until(h.t, line, func() bool { return h.command(line).Run() == nil })
}

// processes returns the command lines of the user's processes, by id.
func (h *host) processes() map[int]string {
	all := map[int]string{}
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		if status, _ := os.ReadFile(dir + "/status"); bytes.Contains(status, fmt.Appendf(nil, "\nUid:\t%d\t", h.uid)) {
			pid, _ := strconv.Atoi(filepath.Base(dir))
			line, _ := os.ReadFile(dir + "/cmdline")
			all[pid] = strings.ReplaceAll(string(line), "\x00", " ")
		}
	}
	return all
}
