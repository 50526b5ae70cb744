//go:build bench

package instances

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/e2e/internal/e2btest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
)

// dockerEngine is one server of Docker's API.
type dockerEngine struct {
	*dockertest.Listener
	image    string
	episodes int
}

func (e dockerEngine) docker(line string, more ...string) string {
	cmd := exec.Command(dockertest.Programs+"/docker", append(strings.Fields(strings.ReplaceAll(line, "IMAGE", e.image)), more...)...)
	cmd.Dir, cmd.Env = e.Dir, e.Env
	out, err := cmd.CombinedOutput()
	if err != nil {
		e.T.Errorf("docker %s: %v: %s", line, err, out)
	}
	return string(out)
}

func (e dockerEngine) calls(lines ...string) func() {
	return func() {
		for _, line := range lines {
			e.docker(line)
		}
	}
}

// episode kills its container, because Podman's rm --force would first wait for a stop.
func (e dockerEngine) episode(i int) error {
	name := fmt.Sprint("episode", i)
	e.calls("run -d --network none --name "+name+" IMAGE sleep 1000", "cp verify.sh "+name+":/")()
	defer e.calls("kill "+name, "rm -f "+name)()
	for n := range e2btest.Commands {
		e.docker("exec "+name+" bash -l -c", e2btest.Step(n))
	}
	return e2btest.Verify(e.docker("exec "+name+" bash -l -c", "bash /verify.sh"), nil)
}

func (e dockerEngine) withSDK() (figures [3]float64) {
	args := []string{e.image, strconv.Itoa(e.episodes)}
	for n := range e2btest.Commands {
		args = append(args, e2btest.Step(n))
	}
	if _, err := fmt.Sscan(e.Python("testdata/docker_bench.py", args...), &figures[0], &figures[1], &figures[2]); err != nil {
		e.T.Fatal(err)
	}
	return figures
}

// podmanService serves the image to the same clients.
func podmanService(b instanceBench, ours dockerEngine) dockerEngine {
	t, socket := b.T, b.peers+"/api.sock"
	config := devtest.WriteFile(t, b.peers+"/containers.conf", fmt.Sprintf("[containers]\ndefault_ulimits = ['nofile=1024:1024', 'nproc=1024:1024']\nlog_driver = 'k8s-file'\n"+
		"[engine]\ntmp_dir = '%[1]s/tmp'\n[network]\nnetwork_config_dir = '%[1]s/networks'\n", b.peers))
	podman := func(args string) string {
		return "CONTAINERS_CONF=" + config + " " + strings.Replace(b.podman(args), "backend none", "backend file", 1) // its waits read events
	}
	b.shell(nil, podman("pull --tls-verify=false "+ours.image))
	service := exec.Command("env", strings.Fields("PATH=/usr/sbin:/usr/bin "+podman("system service --time 0 unix://"+socket))...)
	suitetest.Require(t, "Podman", service.Start())
	t.Cleanup(func() {
		_ = service.Process.Kill()
		_ = service.Wait()
		b.shell(nil, podman("rm --all --force --time 0")+"; "+podman("rmi --all")+"; umount storage/overlay; true")
	})
	b.D.Eventually("Podman listens", func() bool { _, err := os.Stat(socket); return err == nil })
	return dockerEngine{&dockertest.Listener{T: t, Dir: ours.Dir, Env: append(slices.Clone(ours.Env), "DOCKER_HOST=unix://"+socket)}, ours.image, 16}
}

// dockerDaemon is like podmanService, with Docker itself.
func dockerDaemon(ours dockerEngine) dockerEngine {
	reference := dockertest.Reference(ours.T)
	reference.Dir = ours.Dir
	reference.Load(ours.image, imagetest.Debian(ours.T))
	return dockerEngine{reference, ours.image, 16}
}

func TestMeasureDocker(t *testing.T) {
	s := dockertest.New(t, "", []string{"--log-level", "warn"})
	peers, err := os.MkdirTemp("/var/tmp", "skerry-peers-")
	suitetest.Require(t, "a directory for the peer", err)
	t.Cleanup(func() { _ = os.RemoveAll(peers) })
	b := instanceBench{Machines: s.Machines, peers: peers}
	ours := dockerEngine{s.Listener, s.Registry.Push(t, "debian:12", imagetest.Debian(t)), 48}
	docker := dockerDaemon(ours)
	podman := podmanService(b, ours)
	devtest.WriteFile(t, s.Dir+"/verify.sh", e2btest.Verifier)
	service := fmt.Sprintf("{image: %q, command: sleep 1000, stop_signal: SIGKILL}", ours.image) // as process 1, sleep ignores SIGTERM
	devtest.WriteFile(t, s.Dir+"/compose.yaml", fmt.Sprintf("name: bench\nservices: {a: %[1]s, b: %[1]s, c: %[1]s}\n", service))
	for _, e := range []dockerEngine{ours, podman, docker} {
		e.docker("run -d --network none --name idle IMAGE sleep 3000")
	}
	syscall.Sync()
	// A row has no budget if the client's own time decides it: the CLI's start, Compose's
	// first wait, or the share of the CPUs that the client takes during episodes.
	const noBudget = 0
	report := func(what string, own, podman, docker, budget float64) {
		var target string
		if budget != noBudget {
			target = fmt.Sprintf(" (budget %g)", budget)
		}
		t.Logf("%s: %.1f; Podman %.1f; %.2f x%s; Docker %.1f; %.2f x", what, own, podman, own/podman, target, docker, own/docker)
	}
	for _, row := range []struct {
		name   string
		rounds int
		budget float64
		lines  []string
	}{
		{"run", 15, 0.25, []string{"run --rm IMAGE true"}},
		{"exec", 15, noBudget, []string{"exec idle true"}},
		{"compose", 5, noBudget, []string{"compose up --wait", "compose down"}},
	} {
		t.Run(row.name, func(*testing.T) {
			ms := medians(row.rounds, ours.calls(row.lines...), podman.calls(row.lines...), docker.calls(row.lines...), ours.calls("--version"))
			report(fmt.Sprintf("docker %s in ms, of which the CLI's start is %.1f", strings.Join(row.lines, ", "), ms[3]), ms[0], ms[1], ms[2], row.budget)
		})
	}
	t.Run("episodes", func(*testing.T) {
		rate := func(e dockerEngine) float64 { return b.perMinute(e.episodes, e.episode) }
		report("episodes per minute with the CLI", rate(ours), rate(podman), rate(docker), noBudget)
	})
	t.Run("sdk", func(*testing.T) {
		own := ours.withSDK()
		ofPodman := podman.withSDK()
		ofDocker := docker.withSDK()
		for i, what := range []string{"a run in ms", "an exec in ms", "episodes per minute"} {
			report(what+" with the SDK", own[i], ofPodman[i], ofDocker[i], []float64{0.25, 0.15, noBudget}[i])
		}
	})
}
