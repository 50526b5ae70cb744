package e2e

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/internal/suitetest"
	"skerry.internal/sandbox/sandboxtest"
)

// setupShell runs command lines in one directory, with a context file of its own.
type setupShell struct{ *dev }

func newSetupShell(t *testing.T) setupShell {
	t.Helper()
	sandboxtest.RequireBwrap(t)
	return setupShell{&dev{t: t, dir: t.TempDir()}}
}

func (s setupShell) command(line string) *exec.Cmd {
	cmd := exec.Command("sh", "-ec", line)
	cmd.Dir = s.dir
	cmd.Env = append(s.env(), "PATH="+binDir+":"+os.Getenv("PATH"))
	return cmd
}

func (s setupShell) run(line string) string {
	s.t.Helper()
	cmd := s.command(line)
	cmd.Stderr = &s.log
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s: %v\n%s%s", line, err, out, s.log.String())
	}
	return strings.TrimSpace(string(out))
}

func (s setupShell) refused(line, want string) {
	s.t.Helper()
	if out, err := s.command(line).CombinedOutput(); err == nil || !strings.Contains(string(out), want) {
		s.t.Fatalf("%s: %v, want an error with %q:\n%s", line, err, want, out)
	}
}

func (s setupShell) await(line string) {
	s.t.Helper()
	s.eventually(line, func() bool { return s.command(line).Run() == nil })
}

func (s setupShell) daemon(line string) (stop func()) {
	cmd := s.command("exec " + line + " --metrics-listen 127.0.0.1:0")
	cmd.Stderr = &s.log
	if err := cmd.Start(); err != nil {
		s.t.Fatal(err)
	}
	stop = func() { _, _ = cmd.Process.Signal(syscall.SIGTERM), cmd.Wait() }
	s.t.Cleanup(stop)
	return stop
}

// hostFlags keeps a daemon's files in the shell's directory.
func hostFlags(name string) string {
	return " --name " + name + " --data-dir " + name + " --config " + filepath.Join("etc", name+".yaml")
}

func TestInitAndJoinGiveAWorkingCluster(t *testing.T) {
	t.Parallel()
	s, api := newSetupShell(t), suitetest.FreeAddress(t)
	s.run(`echo '{"endpoint": "https://earlier.invalid", "token": "kept"}' >context.json`)
	join := s.run("coordinator init --runners 2 --advertise " + api + hostFlags("head"))
	s.run("grep kept context.json.previous")
	s.refused("coordinator init"+hostFlags("head"), "is not empty")
	s.daemon("coordinator --config etc/head.yaml")
	s.await("skerry --ca-file etc/cluster-ca.crt runner list")

	s.run("echo 'slots: 3 # site policy' >etc/n1.yaml")
	s.run(join + hostFlags("n1"))
	s.run("grep -x 'slots: 3 # site policy' etc/n1.yaml")
	s.daemon("runnerd --config etc/n1.yaml")
	s.await("skerry sh 'echo $((6 * 7))' | grep -x 42")

	s.run(join + hostFlags("n2"))
	s.run(join + hostFlags("n2"))
	s.refused(join+hostFlags("n2")+" --name other", `belongs to "n2"`)
	s.refused(join+hostFlags("n3"), "all its 2 uses are spent")
	s.run("test ! -e etc/n3.yaml")

	s.run(`printf '\357\273\277' >token; skerry cluster join-token --runner --uses 5 --name-pattern 'n[3-12]' --expires 2d >>token`)
	join = "runnerd join --token-file token " + api
	s.refused(join+hostFlags("n13"), "does not match")
	s.run(join + hostFlags("n3"))
	s.run("skerry cluster join-token list | grep 'used 1 of 5'")
}

func TestInitAndJoinAddACoordinator(t *testing.T) {
	t.Parallel()
	s, first, second := newSetupShell(t), suitetest.FreeAddress(t), suitetest.FreeAddress(t)
	s.run("coordinator init --advertise " + first + " --cluster-listen " + suitetest.FreeAddress(t) + hostFlags("c1"))
	s.daemon("coordinator --config etc/c1.yaml")
	s.await("skerry cluster join-token --coordinator >token")
	s.run("coordinator join " + first + " --token-file token --advertise " + second + " --cluster-listen " + suitetest.FreeAddress(t) + hostFlags("c2"))
	s.daemon("coordinator --config etc/c2.yaml")
	s.await("SKERRY_TOKEN=$(cat c1/admin.token) skerry --ca-file etc/cluster-ca.crt --endpoint " + second + " cluster members | grep -w c2")
}

func TestInitReportsAReplacedContext(t *testing.T) {
	t.Parallel()
	s, flags := newSetupShell(t), " --advertise "+suitetest.FreeAddress(t)
	if out := s.run("coordinator init" + flags + hostFlags("first") + " 2>&1; cp context.json first.json"); strings.Contains(out, "replaced") {
		t.Errorf("there was no context to replace:\n%s", out)
	}
	_, back, _ := strings.Cut(s.run("coordinator init"+flags+hostFlags("second")+" 2>&1"), "To switch back:")
	back, _, _ = strings.Cut(back, "\n")
	s.run(back + "\ncmp first.json $SKERRY_CONTEXT")
}

func TestATakenMetricsPortHasARemedy(t *testing.T) {
	t.Parallel()
	s, api := newSetupShell(t), suitetest.FreeAddress(t)
	s.run("coordinator init --advertise " + api + hostFlags("head"))
	s.refused("coordinator --config etc/head.yaml --metrics-listen "+api, "set metrics_listen in the configuration file")
}

func TestInitCanBeRepeatedAfterAFailure(t *testing.T) {
	t.Parallel()
	s := newSetupShell(t)
	busy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer busy.Close()
	line := "coordinator init" + hostFlags("head") + " --listen "
	s.refused(line+busy.Addr().String(), "choose another --listen")
	s.refused("touch file; SKERRY_CONTEXT=file/context.json "+line+suitetest.FreeAddress(t), "write context")
	s.run(line + suitetest.FreeAddress(t))
}
