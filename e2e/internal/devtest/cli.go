package devtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/sandbox/sandboxtest"
)

// Prints runs skerry with a token, and requires a pattern in its output.
func (d *Dev) Prints(token, pattern string, args ...string) string {
	d.T.Helper()
	out := d.Command([]string{"SKERRY_TOKEN=" + token}, args...)
	if !regexp.MustCompile(pattern).MatchString(out) {
		d.T.Errorf("skerry %s: no %s in:\n%s", strings.Join(args, " "), pattern, out)
	}
	return out
}

func (u ImageUser) Dockerfile(text string) {
	u.T.Helper()
	if err := os.WriteFile(filepath.Join(u.Dir, "Dockerfile"), []byte(text), 0o644); err != nil {
		u.T.Fatal(err)
	}
}

// ImageUser is an agent at a shell, in a directory of its own. It has the image busybox:1.
type ImageUser struct {
	*Dev
	T          *testing.T
	Token, Dir string
}

func NewImageUser(t *testing.T) ImageUser {
	t.Helper()
	u := ImageUser{Dev: Shared(t), T: t, Dir: t.TempDir()}
	_, u.Token = u.Agent("ann")
	u.Shell("skerry image load --name busybox:1 " + imagetest.Busybox(t).ArchiveFile(t, ""))
	t.Cleanup(func() { u.Shell(`skerry instance list | awk 'NR > 1 { print $1 }' | xargs -r skerry instance delete`) })
	return u
}

// Shell runs a script that must succeed, and returns its standard output. In it, "fails COMMAND"
// prints the exit code and the last line of a command that must fail.
func (u ImageUser) Shell(script string) string {
	u.T.Helper()
	fails := `fails() { local out; if out=$("$@" 2>&1); then return 1; else echo "$? $(` + lastLine() + ` <<<"$out")"; fi; }` + "\n"
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", "PATH="+BinDir+":$PATH; umask 022\n"+fails+script)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr, cmd.Env = u.Dir, &stderr, append(u.Env(), "SKERRY_ENDPOINT="+u.Ready.Endpoint, "SKERRY_TOKEN="+u.Token)
	out, err := cmd.Output()
	if err != nil {
		u.T.Fatalf("%s\n%v\n%s%s", script, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// Expect runs a script whose output must have the parts, in order.
func (u ImageUser) Expect(script string, parts ...string) {
	u.T.Helper()
	out := u.Shell(script)
	WantInOrder(u.T, script, out+"\n", parts...)
}

// CommandAs is command for any token, also of a shared daemon.
func (d *Dev) CommandAs(token string, args ...string) string {
	return d.Command([]string{"SKERRY_ENDPOINT=" + d.Ready.Endpoint, "SKERRY_TOKEN=" + token}, args...)
}

// SetupShell runs command lines in one directory, with a context file of its own.
type SetupShell struct{ *Dev }

func NewSetupShell(t *testing.T) SetupShell {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	return SetupShell{&Dev{T: t, Dir: t.TempDir()}}
}

func (s SetupShell) Command(line string) *exec.Cmd {
	cmd := exec.Command("sh", "-ec", line)
	cmd.Dir = s.Dir
	cmd.Env = append(s.Env(), "PATH="+BinDir+":"+os.Getenv("PATH"), toleratesSlowDisk)
	return cmd
}

func (s SetupShell) Run(line string) string {
	s.T.Helper()
	cmd := s.Command(line)
	cmd.Stderr = &s.Log
	out, err := cmd.Output()
	if err != nil {
		s.T.Fatalf("%s: %v\n%s%s", line, err, out, s.Log.String())
	}
	return strings.TrimSpace(string(out))
}

func (s SetupShell) Refused(line, want string) {
	s.T.Helper()
	if out, err := s.Command(line).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
		s.T.Fatalf("%s: %v, want an error with %q:\n%s", line, err, want, out)
	}
}

func (s SetupShell) Await(line string) {
	s.T.Helper()
	s.Eventually(line, func() bool { return s.Command(line).Run() == nil })
}

func (s SetupShell) Daemon(line string) (stop func()) {
	cmd := s.Command("exec " + line + " --metrics-listen 127.0.0.1:0")
	cmd.Stderr = &s.Log
	if err := cmd.Start(); err != nil {
		s.T.Fatal(err)
	}
	stop = func() { _, _ = cmd.Process.Signal(syscall.SIGTERM), cmd.Wait() }
	s.T.Cleanup(stop)
	return stop
}

// HostFlags keeps a daemon's files in the shell's directory.
func HostFlags(name string) string {
	return " --name " + name + " --data-dir " + name + " --config " + filepath.Join("etc", name+".yaml")
}

// Command runs the CLI and returns its output, or its error message.
func (d *Dev) Command(env []string, args ...string) string {
	cmd := exec.Command(filepath.Join(BinDir, "skerry"), args...)
	cmd.Env = append(d.Env(), env...)
	out, _ := cmd.CombinedOutput()
	return strings.TrimSpace(string(out))
}
