// Command bench measures the launch budgets of docs/develop/benchmarks.md: it starts
// "skerry dev" on a fresh data directory and compares, alternating in one run,
// executions through the API with bare bubblewrap.
package main

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"skerry.internal/e2e/internal/measure"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func main() {
	bin := flag.String("bin", "bin", "directory of the built programs")
	n := flag.Int("n", 150, "executions of the latency comparison")
	seconds := flag.Int("seconds", 5, "length of each throughput measurement")
	rounds := flag.Int("cluster", 0, "measure a cluster of three instead: fail-overs, after its idle memory")
	rows := flag.String("rows", "latency,cli,audit,first,network,throughput,size", "measurements to take")
	files := flag.String("files", "10000,100000,1000000", "workspace sizes for the size rows")
	idle := flag.Duration("idle", 0, "after the size rows, wait this long and report the daemon's memory")
	flag.Parse()
	measurements := map[string]func(*dev) error{
		"latency":    func(d *dev) error { return d.latency(*n) },
		"cli":        func(d *dev) error { return d.cli(*bin, *n/3+1) },
		"audit":      func(d *dev) error { return d.audit(*bin, *n) },
		"first":      func(d *dev) error { return d.first(*n/3 + 1) },
		"network":    func(d *dev) error { return d.network(*n/3 + 1) },
		"throughput": func(d *dev) error { return d.throughput(time.Duration(*seconds) * time.Second) },
		"size":       func(d *dev) error { return d.sizes(strings.Split(*files, ","), *n/3+1, *idle) },
	}
	var err error
	if *rounds > 0 {
		err = cluster(*rounds)
	} else {
		err = run(*bin, strings.Split(*rows, ","), measurements)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(bin string, rows []string, measurements map[string]func(*dev) error) error {
	dir, err := os.MkdirTemp("", "skerry-bench-")
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	// As /var/lib/skerry is: sandbox users may pass, not look.
	if err := os.Chmod(dir, 0o711); err != nil {
		return err
	}
	d, err := startDev(bin, dir)
	if err != nil {
		return err
	}
	defer d.stop()
	for _, row := range rows {
		if measurements[row] == nil {
			return fmt.Errorf("-rows: unknown row %q", row)
		}
		if err := measurements[row](d); err != nil {
			return fmt.Errorf("%s: %w", row, err)
		}
	}
	return nil
}

type dev struct {
	dir   string
	cmd   *exec.Cmd
	Ready struct{ Endpoint, Token string }
}

func startDev(bin, dir string, env ...string) (*dev, error) {
	ready, config := filepath.Join(dir, "ready.json"), filepath.Join(dir, "runnerd.yaml")
	if err := os.WriteFile(config, []byte("network: {policies: {bench: {allow: [bench.example]}}}\nlimits: {memory: 2GiB, workspace_entries: 2000000}\n"), 0o600); err != nil {
		return nil, err
	}
	d := &dev{dir: dir, cmd: exec.Command(filepath.Join(bin, "skerry"), "dev", "--data", filepath.Join(dir, "data"), "--listen", "127.0.0.1:0",
		"--ready-file", ready, "--runner-config", config, "--log-level", "warn")}
	d.cmd.Env = append(os.Environ(), "SKERRY_CONTEXT="+filepath.Join(dir, "context.json"))
	d.cmd.Env = append(d.cmd.Env, env...)
	d.cmd.Stderr = os.Stderr
	if err := d.cmd.Start(); err != nil {
		return nil, err
	}
	for range 600 {
		if b, err := os.ReadFile(ready); err == nil {
			return d, json.Unmarshal(b, &d.Ready)
		}
		time.Sleep(100 * time.Millisecond)
	}
	d.stop()
	return nil, fmt.Errorf("skerry dev not ready after 60 s")
}

func (d *dev) stop() {
	_ = d.cmd.Process.Signal(syscall.SIGTERM)
	_ = d.cmd.Wait()
}

func withToken(token string) *http.Client {
	return &http.Client{Transport: measure.Bearer{Token: token, Base: http.DefaultTransport}}
}

func (d *dev) client(token string) skerryv1connect.ExecutionServiceClient {
	return skerryv1connect.NewExecutionServiceClient(withToken(token), d.Ready.Endpoint)
}

// bwrapArgs is a sandbox as people make it by hand, without anything durable.
var bwrapArgs = []string{"--ro-bind", "/usr", "/usr", "--symlink", "usr/lib", "/lib", "--symlink", "usr/lib64", "/lib64",
	"--symlink", "usr/bin", "/bin", "--unshare-all", "--proc", "/proc", "--dev", "/dev", "--tmpfs", "/tmp", "--die-with-parent", "/bin/true"}

func bareBwrap() error { return exec.Command("bwrap", bwrapArgs...).Run() }

const callers = 8

func (d *dev) throughput(each time.Duration) error {
	var commands []func() error
	for i := range callers {
		token, err := d.agent(fmt.Sprint("caller", i))
		if err != nil {
			return err
		}
		command := d.command(token, "none")
		if err := command(); err != nil { // makes the workspace
			return err
		}
		commands = append(commands, command)
	}
	began := measure.HostCPU()
	peer, loops, err := measure.Rate(callers, each, func(int) error { return bareBwrap() })
	if err != nil {
		return err
	}
	between, daemons := measure.HostCPU(), measure.ProcessCPU(d.cmd.Process.Pid)
	ours, calls, err := measure.Rate(callers, each, func(i int) error { return commands[i]() })
	if err != nil {
		return err
	}
	fmt.Printf("commands per second with %d callers in their own workspaces against %[1]d loops of bare bwrap, %s each; budget: at least 45%%\n", callers, each)
	fmt.Printf("  %.0f against %.0f   ratio %.0f%%\n", ours, peer, 100*ours/peer)
	fmt.Printf("  CPU time of the host per command: %.1f ms, of which %.1f ms in both daemons, against %.1f ms\n",
		(measure.HostCPU()-between)/calls, (measure.ProcessCPU(d.cmd.Process.Pid)-daemons)/calls, (between-began)/loops)
	return nil
}
