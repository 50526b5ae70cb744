//go:build bench

package instances

import (
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var networkPercent = flag.Int("percent", 100, "size of the network measurements")

func scaled(n int) int { return max(1, n**networkPercent/100) }

const networkPolicies = `limits: {memory: 2GiB}
network:
  policies:
    direct: {allow: ["files.test:PORT", "127.0.0.1:PORT", mirror.test]}
    proxy: {allow: ["files.test:PORT", "127.0.0.1:PORT", mirror.test], proxy_only_commands: true}
`

// networkBench compares the network of instances with rootless Podman's.
type networkBench struct {
	instanceBench
	store podmanStore
	user  string // of the daemon
	port  string // of the file server
}

func TestMeasureNetwork(t *testing.T) {
	checkImageFlags(t)
	devtest.RequireOffline(t)
	host := imageBench{t: t, uid: imageBenchUID}
	host.addOrdinaryUser()
	// These mounts are private too. slirp4netns needs a TUN device that its user can open.
	host.asRoot(`cd "$0"; umask 022; echo 127.0.0.1 localhost files.test >hosts; mount --bind hosts /etc/hosts
		mount -t tmpfs -o mode=755 none /dev/net; mknod -m 666 /dev/net/tun c 10 200`, t.TempDir())
	files := httptest.NewServer(http.HandlerFunc(serveZeros))
	defer files.Close()
	registry, volume := imagetest.StartRegistry(t, false), host.newVolume()
	b := networkBench{store: volume.newPodman("podman"), port: strings.TrimPrefix(files.URL, "http://127.0.0.1:")}
	image := imagetest.Bash(t)
	for _, program := range []string{"curl", "redis-server", "redis-benchmark"} {
		image = image.With(t, imagetest.Program(t, program)...)
	}
	b.image = registry.Push(t, "network:1", image)
	args := []string{"--log-level", "warn", "--runner-config", volume.write("runnerd.yaml", registry.Config()+strings.ReplaceAll(networkPolicies, "PORT", b.port))}
	for b.user = range strings.SplitSeq(*imageUsers, ",") {
		t.Run(b.user, func(t *testing.T) {
			if b.user == "root" {
				b.measure(t, devtest.NewWith(t, args))
			} else {
				b.measure(t, newOrdinaryDev(t, imageBenchUID, true, args...))
			}
		})
	}
}

func serveZeros(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Length", strconv.Itoa(scaled(1024)<<20))
	block := make([]byte, 1<<20)
	for range scaled(1024) {
		_, _ = w.Write(block) // curl reports a short body
	}
}

func (b networkBench) measure(t *testing.T, d *devtest.Dev) {
	b.Machines = d.Machines(t, d.Ready.Token)
	if why := b.Start(&skerryv1.InstanceSpec{Image: b.image, Network: "direct"}).Get().ProxyOnly; why != "" {
		t.Fatal(why)
	}
	// Memory comes first, because the kernel frees the namespaces of other rows late.
	for _, row := range []struct {
		name    string
		measure func(networkBench)
	}{{"memory", networkBench.memory}, {"download", networkBench.download}, {"redis", networkBench.redis}, {"start", networkBench.startCost}, {"command", networkBench.commandCost}} {
		t.Run(row.name, func(t *testing.T) {
			syscall.Sync()
			b := b
			b.T = t
			row.measure(b)
		})
	}
}

func (b networkBench) startWith(network, group string) devtest.Machine {
	spec := &skerryv1.InstanceSpec{Image: b.image, Network: network, Group: group}
	return b.Adopt(devtest.Succeed(b.T, b.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}).Instance.Id)
}

func (b networkBench) output(o *skerryv1.RunOptions, command string) string {
	e := devtest.Succeed(b.T, b.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: command, Options: o}).Execution
	if !skerryv1.Terminal(e.State) {
		e = b.Client().Wait(b.T, e.Id)
	}
	if e.State != skerryv1.StateCompleted {
		b.T.Fatalf("%v", e)
	}
	return e.Stdout.GetText()
}

func (b networkBench) rootless(args ...string) string {
	out, err := b.store.podman(args...)
	if err != nil {
		b.T.Fatal(err)
	}
	return out
}

func (b networkBench) container(flags, command string) string {
	const run = "run --quiet --tls-verify=false --ulimit nofile=1024:1024 --ulimit nproc=1024:1024 "
	return b.rootless(append(strings.Fields(run+flags), b.image, "sh", "-c", command)...)
}

// printedMedians alternates calls that each print a number.
func (b networkBench) printedMedians(calls ...func() string) (result []float64) {
	values := make([][]float64, len(calls))
	for range scaled(5) {
		for i, call := range calls {
			value, err := strconv.ParseFloat(strings.TrimSpace(call()), 64)
			if err != nil {
				b.T.Fatal(err)
			}
			values[i] = append(values[i], value)
		}
	}
	for _, all := range values {
		result = append(result, slices.Sorted(slices.Values(all))[len(all)/2])
	}
	return result
}

// slirp4netns maps 10.0.2.2 to the test's loopback interface.
func (b networkBench) download() {
	curl := "curl -fsS -o /dev/null -w '%{speed_download}' http://files.test:" + b.port
	inside := func(flags string) string { return b.output(b.startWith("direct", "").Options(), curl+flags) }
	rate := b.printedMedians(func() string { return inside(" --noproxy '*'") }, func() string { return inside("") }, func() string {
		return b.container("--rm --network slirp4netns:allow_host_loopback=true --add-host files.test:10.0.2.2", curl)
	})
	b.T.Logf("%s: download of %d MiB: direct %.0f MiB/s; proxy %.0f MiB/s, %.2f x (budget at least 1); Podman %.0f MiB/s, %.2f x (budget at least 0.7)",
		b.user, scaled(1024), rate[0]/(1<<20), rate[1]/(1<<20), rate[0]/rate[1], rate[2]/(1<<20), rate[0]/rate[2])
}

func (b networkBench) redis() {
	const serve, address = "exec redis-server --protected-mode no --save ''", "10.89.7.2"
	ping := func(host string) string {
		return fmt.Sprintf(`for i in $(seq 100); do nc %[1]s 6379 </dev/null && break; sleep 0.1; done
			redis-benchmark -h %[1]s -c 1 -n %[2]d -t ping_mbulk --csv | tail -1 | cut -d'"' -f4`, host, scaled(20_000))
	}
	b.rootless("network", "create", "--disable-dns", "--subnet", "10.89.7.0/24", "pair")
	defer b.rootless("network", "rm", "--force", "--time", "0", "pair")
	b.container("--detach --network pair --ip "+address, serve)
	b.container("--detach --network pair --name client", "exec sleep 1000")
	b.Start(&skerryv1.InstanceSpec{Image: b.image, Group: "pair", Aliases: []string{"cache"}, Main: &skerryv1.MainProcess{Cmd: []string{"sh", "-c", serve}}})
	client := b.startWith("", "pair")
	rate := b.printedMedians(func() string { return b.output(client.Options(), ping("cache")) }, func() string { return b.rootless("exec", "client", "sh", "-c", ping(address)) })
	b.T.Logf("%s: Redis PING: %.1f us; Podman %.1f us; %.2f x (budget 2)", b.user, 1e6/rate[0], 1e6/rate[1], rate[1]/rate[0])
}

func (b networkBench) startCost() {
	start := func(network, group string) func() { return func() { b.startWith(network, group).RunTrue() } }
	ms := medians(scaled(31), start("none", ""), start("direct", ""), start("direct", "many"))
	b.T.Logf("%s: start to the first result: %.1f ms without a network; a policy adds %.1f ms (budget 5), and with a group %.1f ms", b.user, ms[0], ms[1]-ms[0], ms[2]-ms[0])
}

func (b networkBench) commandCost() {
	b.output(&skerryv1.RunOptions{Network: "direct"}, "getent hosts files.test")
	b.output(&skerryv1.RunOptions{Network: "proxy"}, "! getent hosts files.test")
	// Each caller has a workspace of its own.
	callers := func(network string) (calls []func()) {
		for i := range 8 {
			caller := b
			caller.Token = b.D.Command(nil, "token", "create", "--agent", fmt.Sprint(network, i), "--network", network)
			calls = append(calls, func() { caller.output(&skerryv1.RunOptions{Network: network}, "true") })
		}
		return calls
	}
	proxy, direct := callers("proxy"), callers("direct")
	ms := medians(scaled(61), proxy[0], direct[0])
	b.T.Logf("%s: true in a workspace: %.2f ms with the proxy; a router adds %.2f ms (budget 2)", b.user, ms[0], ms[1]-ms[0])
	without, with := perSecond(proxy), perSecond(direct)
	b.T.Logf("%s: commands per second, 8 callers: %.0f with the proxy, %.0f with a router; %.2f x (no budget)", b.user, without, with, with/without)
}

// memory measures the growth from each batch of instances. The kernel's figures are the whole host's.
// They are too low after other namespaces were deleted, because the kernel reuses their pages.
func (b networkBench) memory() {
	count := scaled(150)
	pss, slab, perCPU := b.settledMemory()
	batch := func(network string) [3]float64 {
		for range count {
			b.startWith(network, "").RunTrue()
		}
		before, n := [3]float64{pss, slab, perCPU}, float64(count)
		pss, slab, perCPU = b.settledMemory()
		return [3]float64{(pss - before[0]) / n, (slab - before[1]) / n, (perCPU - before[2]) / n}
	}
	without := batch("none")
	with := batch("direct")
	b.T.Logf("%s: each of %d idle instances: %.2f MiB PSS with a network, %.2f without; the network adds %.2f MiB of slab (to %.2f) and %.3f MiB per-CPU (to %.3f); PSS and both %.2f MiB (budget 3)",
		b.user, count, with[0], without[0], with[1]-without[1], without[1], with[2]-without[2], without[2], with[0]+with[1]-without[1]+with[2]-without[2])
}

// settledMemory returns MiB.
func (b networkBench) settledMemory() (pss, slab, perCPU float64) {
	time.Sleep(time.Duration(scaled(5000)) * time.Millisecond) // lets memory use settle
	pss, _ = b.footprint()
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		b.T.Fatal(err)
	}
	info, err := proc.Meminfo()
	if err != nil || info.Slab == nil || info.Percpu == nil {
		b.T.Fatal("/proc/meminfo lacks Slab or Percpu:", err)
	}
	return pss, float64(*info.Slab) / 1024, float64(*info.Percpu) / 1024
}
