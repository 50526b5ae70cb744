package dockerdiff

import (
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/suitetest"
)

// signalGenerator writes a script that signals, stops and restarts one container. It knows the
// kernel's rules, so the script waits for an end only where one must come.
type signalGenerator struct {
	generator
	// withInit is docker run --init. traps is set if the main process handles SIGTERM and SIGUSR1.
	withInit, traps bool
	// sleeps is set if the main process is sleep.
	sleeps bool
}

const (
	trapsMain = `bash -c 'exec 2>/dev/null; trap "exit 7" TERM; trap ": >/dev/shm/handled" USR1; : >/dev/shm/up; while :; do sleep 3000 & wait; done'`
	// defineAwait defines awaitIn, which repeats a command in the container until it succeeds.
	defineAwait = `awaitIn() { docker exec job sh -c "until $1; do usleep 10000; done 2>/dev/null"; }`
)

//skerry:test needs=docker,dockerd
func TestDockerClientsGetDockersResultsForSignals(t *testing.T) {
	devtest.RequireOffline(t)
	docker := reference{dockertest.Reference(t), map[script]string{}}
	docker.shell.Load("box:latest", image(t))
	sites := []dockertest.Users{dockertest.Root, dockertest.OneID}
	for _, users := range sites {
		t.Run(string(users), func(t *testing.T) {
			site := dockertest.Config{Users: users}.Start(t)
			site.Load("box:latest", image(t))
			for _, seed := range suitetest.Share(allSeeds(), users, sites) {
				s := script{fmt.Sprint("seed", seed), generateSignals(seed)}
				t.Run(s.name, func(t *testing.T) { s.compare(t, docker.result(t, s), site.In(t)) })
			}
		})
	}
}

// generateSignals covers each kind of container with any six consecutive seeds.
func generateSignals(seed uint64) string {
	g := &signalGenerator{withInit: seed%2 == 0, traps: seed%3 == 0, sleeps: seed%3 == 1}
	g.random = rand.New(rand.NewPCG(seed, 1))
	main := "tail -f /dev/null"
	if g.traps {
		main = trapsMain
	} else if g.sleeps {
		main = "sleep 3000"
	}
	g.line(defineAwait)
	g.line("quiet docker run -d --name job", fmt.Sprint("--init=", g.withInit), g.pick("", "--user 1234", "--cap-drop ALL"), "box", main)
	g.awaitMain()
	operations := []func(){g.killByName, g.killAll, g.signalInside, g.signalInside, g.signalOutside, g.signalOutside, g.stop, g.restart, g.orphan}
	for _, i := range g.random.Perm(len(operations))[:6] {
		operations[i]()
		g.line(`docker exec job sh -c 'echo parent $PPID'; docker inspect -f '{{.State.Status}}' job`)
	}
	return g.text.String()
}

// awaitMain waits until the main process has its handlers. With --init, it may not even exist yet.
func (g *signalGenerator) awaitMain() {
	if g.traps {
		g.line("awaitIn 'test -e /dev/shm/up'")
	} else {
		g.line("awaitIn 'pidof sleep tail >/dev/null'")
	}
}

// ends expects the container to exit, and starts it again. The comparison covers the exit code.
func (g *signalGenerator) ends() {
	g.line("docker wait job; docker start job")
	g.awaitMain()
}

// inside ignores the command's result, which races with the container's end.
func (g *signalGenerator) inside(command string) {
	g.line("docker exec job sh -c '" + command + "' &>/dev/null || true")
}

func (g *signalGenerator) killByName() {
	g.inside("killall sleep")
	if g.withInit && g.sleeps {
		g.ends()
	}
}

func (g *signalGenerator) killAll() {
	g.inside("kill -KILL -1")
	if g.withInit {
		g.ends()
	}
}

func (g *signalGenerator) pickSignal() syscall.Signal {
	signals := []syscall.Signal{syscall.SIGTERM, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGUSR1, syscall.SIGKILL}
	return signals[g.random.IntN(len(signals))]
}

func (g *signalGenerator) signalInside() {
	sig := g.pickSignal()
	g.inside(fmt.Sprintf("kill -%d 1", sig))
	if sig != syscall.SIGKILL {
		g.receive(sig)
	}
}

func (g *signalGenerator) signalOutside() {
	sig := g.pickSignal()
	g.line(fmt.Sprintf("docker kill -s %d job", sig))
	g.receive(sig)
}

func (g *signalGenerator) receive(sig syscall.Signal) {
	switch {
	case g.traps && sig == syscall.SIGUSR1:
		g.line("awaitIn 'rm /dev/shm/handled'")
	case g.withInit, sig == syscall.SIGKILL, g.traps && sig == syscall.SIGTERM:
		g.ends()
	}
}

// patience is short only where Docker would wait for all of it.
func (g *signalGenerator) patience() string {
	if g.withInit || g.traps {
		return "-t 600"
	}
	return "-t 1"
}

func (g *signalGenerator) stop() {
	g.line("docker stop", g.patience(), "job")
	g.ends()
}

func (g *signalGenerator) restart() {
	g.line("docker restart", g.patience(), "job")
	g.awaitMain()
}

func (g *signalGenerator) orphan() {
	g.line(`docker exec job sh -c 'pid=$(sh -c "usleep 999999999 >&- 2>&- & echo \$!"); grep PPid /proc/$pid/status'`)
}
