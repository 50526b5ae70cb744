//go:build bench

package instances

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/procfs"
	"google.golang.org/protobuf/encoding/protojson"

	"skerry.internal/client"
	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	pullingRunner = "puller"
	// copyingRunner is the only runner that may not use the registry, like a pilot.
	copyingRunner = "copier"
	// storeDir is the content store in a data directory.
	storeDir = "cas/"
)

// imageCluster is a coordinator with runners that copy from each other directly, over TLS.
type imageCluster struct {
	imageBench
	volume  benchVolume
	admin   client.Config
	api     *client.Client
	runners []*devtest.Dev
}

func (b imageBench) newCluster(programs, sharing string, runners ...string) *imageCluster {
	v, address := b.newVolume(), devtest.FreePort(b.t)
	c := &imageCluster{imageBench: b, volume: v, admin: client.Config{Endpoint: "https://" + address, CAFile: v.path("head/tls/identity.pem")}}
	// Without runnerd-tools, runners copy images whole, which these rows measure. Older releases have no key for that.
	b.asRoot(`cd "$0"; install -D -t "$1" skerry coordinator runnerd runnerd-shim`, programs, v.path("bin"))
	head := c.daemon("coordinator", "head", "tls: {cluster: true}\nlisten: "+address)
	head.Eventually("the coordinator responds", func() bool {
		token, _ := os.ReadFile(v.path("head/admin.token"))
		c.admin.Token = strings.TrimSpace(string(token))
		_, err := c.skerry("runner", "list")
		return err == nil
	})
	var err error
	c.api, err = client.New(c.admin)
	b.check(err)
	b.t.Cleanup(c.api.Close)
	for _, name := range runners {
		c.join(name, sharing)
	}
	b.t.Cleanup(func() {
		for _, in := range devtest.Succeed(b.t, c.api.Instances.ListInstances, &skerryv1.ListInstancesRequest{}).Instances {
			devtest.Succeed(b.t, c.api.Instances.DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: in.Id})
		}
	})
	return c
}

func (c *imageCluster) daemon(program, name, config string) *devtest.Dev {
	v, metrics := c.volume, devtest.FreePort(c.t)
	file := v.write(name+".yaml", fmt.Sprintf("data_dir: %s\nmetrics_listen: %s\nlog: {level: warn}\n%s\n", v.path(name), metrics, config))
	d := &devtest.Dev{T: c.t, Cmd: v.command(v.path("bin/"+program), "--config", file)}
	d.Cmd.Stderr, d.Ready.MetricsURL = &d.Log, "http://"+metrics+"/metrics"
	c.check(d.Cmd.Start())
	c.t.Cleanup(func() {
		d.Kill()
		if c.t.Failed() {
			c.t.Logf("%s said:\n%.20000s", name, d.Log.String())
		}
	})
	return d
}

func (c *imageCluster) join(name, sharing string) {
	images := fmt.Sprintf("registries: {%q: {plain_http: true}}", c.registry)
	if name != copyingRunner {
		images += fmt.Sprintf(", allow: [%q]", c.registry+"/*")
	}
	if sharing != "" {
		images += ", sharing: " + sharing
	}
	token := devtest.Succeed(c.t, c.api.Joins.CreateJoinToken, &skerryv1.CreateJoinTokenRequest{Role: "runner", Name: name}).Secret
	d := c.daemon("runnerd", name, fmt.Sprintf("name: %s\ncoordinators: [%s]\njoin_token_file: %s\npeer: {listen: %q}\nimages: {%s}",
		name, c.admin.Endpoint, c.volume.write(name+".token", token), devtest.FreePort(c.t), images))
	d.Eventually(name+" is up", func() bool {
		return slices.ContainsFunc(devtest.Succeed(c.t, c.api.Runners.ListRunners, &skerryv1.ListRunnersRequest{}).Runners,
			func(r *skerryv1.Runner) bool { return r.Name == name && r.State == "up" })
	})
	c.runners = append(c.runners, d)
}

// keepOnly ends the other runners, whose background work would only take time.
func (c *imageCluster) keepOnly(runner int) {
	for i, d := range c.runners {
		if i != runner {
			d.Kill()
		}
	}
	c.runners = c.runners[runner : runner+1]
}

func (c *imageCluster) skerry(args ...string) (string, error) {
	cmd := c.volume.command(c.volume.path("bin/skerry"), args...)
	cmd.Env = append(cmd.Env, "SKERRY_ENDPOINT="+c.admin.Endpoint, "SKERRY_TOKEN="+c.admin.Token, "SKERRY_CA_FILE="+c.admin.CAFile)
	return commandOutput(cmd)
}

// start runs the first command of a new instance. Without a runner, the coordinator places it.
func (c *imageCluster) start(runner, tag, module string) (*skerryv1.Instance, error) {
	args := []string{"instance", "start", "--json", "--image", c.reference(tag)}
	if runner != "" {
		args = append(args, "--runner", runner)
	}
	out, err := c.skerry(args...)
	if err != nil {
		return nil, err
	}
	var res skerryv1.StartInstanceResponse
	if err := protojson.Unmarshal([]byte(out), &res); err != nil {
		return nil, err
	}
	out, err = c.skerry("sh", "--instance", res.Instance.Id, taskCommand(module))
	return res.Instance, wantTag(tag, out, err)
}

// task also deletes the instance, and returns its runner.
func (c *imageCluster) task(runner, tag string) (string, error) {
	in, err := c.start(runner, tag, "os")
	if err != nil {
		return "", err
	}
	_, err = c.skerry("instance", "delete", in.Id)
	return in.Runner, err
}

type coldStart struct {
	instance string
	seconds  float64
	loopback int64 // bytes, including the CLI's and all headers
}

func (c *imageCluster) first(runner, tag, module string) coldStart {
	var in *skerryv1.Instance
	served := c.served.Load()
	result := c.timed(tag+"-on-"+runner, func() (err error) {
		in, err = c.start(runner, tag, module)
		return err
	})
	if runner == copyingRunner && c.served.Load()-served > 64<<10 {
		c.t.Fatal("layers came from the registry instead of the peer")
	}
	if in.Layer != "overlay" {
		c.t.Log("the writable layer is", in.Layer)
	}
	result.instance = in.Id
	return result
}

func (c *imageCluster) importPandas(instance string) func() {
	return func() {
		_, err := c.skerry("sh", "--instance", instance, taskCommand("pandas"))
		c.check(err)
	}
}

// checkByteCode fails if Python compiles a module, as it does when a file has lost its time.
func (c *imageCluster) checkByteCode(instance string) {
	_, err := c.skerry("sh", "--instance", instance, `python -v -c 'import pandas' 2>/tmp/log && grep -q 'pandas.*pyc matches' /tmp/log && ! grep -m 3 'code object from .*py$' /tmp/log`)
	c.check(err)
}

var uncompressedBytes = regexp.MustCompile(`(?m)^\w+_uncompressed_bytes [1-9]`)

// settle waits for the compression and the writes that earlier steps have left.
func (c *imageCluster) settle() {
	began := time.Now()
	for _, d := range c.runners {
		waittest.Until(c.t, "background compression ends", func() bool { return !uncompressedBytes.MatchString(d.Metrics()) })
	}
	if waited := time.Since(began); waited > time.Second {
		c.t.Logf("waited %.1f s for background compression", waited.Seconds())
	}
	syscall.Sync()
}

func (c *imageCluster) timed(name string, step func() error) coldStart {
	c.settle()
	if *imageProfiles != "" {
		defer c.profile(name)()
	}
	cpu, loopback, served := c.cpuSeconds(), c.loopbackBytes(), c.served.Load()
	began := time.Now()
	c.check(step())
	result := coldStart{seconds: time.Since(began).Seconds(), loopback: c.loopbackBytes() - loopback}
	c.t.Logf("%s: %.2f s, %.2f s of the runners' CPU time, %.1f MiB on loopback, %.1f MiB from the registry",
		name, result.seconds, c.cpuSeconds()-cpu, mebibytes(result.loopback), mebibytes(c.served.Load()-served))
	return result
}

// cpuSeconds includes the children that have ended.
func (c *imageCluster) cpuSeconds() (sum float64) {
	const ticksPerSecond = 100
	for _, d := range c.runners {
		p, err := procfs.NewProc(d.Cmd.Process.Pid)
		c.check(err)
		stat, err := p.Stat()
		c.check(err)
		sum += stat.CPUTime() + float64(stat.CUTime+stat.CSTime)/ticksPerSecond
	}
	return sum
}

func (b imageBench) loopbackBytes() int64 {
	self, err := procfs.Self()
	b.check(err)
	devices, err := self.NetDev()
	b.check(err)
	return int64(devices["lo"].TxBytes)
}

// profile records the runners and their new children, with their time in the kernel.
func (c *imageCluster) profile(name string) (stop func()) {
	var pids []string
	for _, d := range c.runners {
		pids = append(pids, strconv.Itoa(d.Cmd.Process.Pid))
	}
	c.check(os.MkdirAll(*imageProfiles, 0o755))
	file := filepath.Join(*imageProfiles, strings.Split(c.t.Name(), "/")[1]+"-"+name+".perf")
	perf := exec.Command("perf", "record", "--quiet", "-g", "-F", "499", "-o", file, "-p", strings.Join(pids, ","), "--", "sh", "-c", "echo; exec cat")
	perf.Stderr = os.Stderr
	in, err := perf.StdinPipe()
	c.check(err)
	out, err := perf.StdoutPipe()
	c.check(err)
	c.check(perf.Start())
	_, err = out.Read(make([]byte, 1))
	c.check(err)
	return func() {
		in.Close()
		c.check(perf.Wait())
	}
}
