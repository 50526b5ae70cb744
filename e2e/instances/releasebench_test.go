//go:build bench

package instances

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/measure"
	"skerry.internal/e2e/internal/releasetest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

var (
	against   = flag.String("against", "20195f8a", "the commit that TestMeasureRelease compares with")
	pairs     = flag.Int("pairs", 15, "its number of rounds for each side")
	roundTime = flag.Duration("round", 3*time.Second, "the duration of each round")
)

const releaseCallers, commandsPerEpisode = 8, 20

// benchCaller is an agent with its own workspace and connection.
type benchCaller struct {
	executions skerryv1connect.ExecutionServiceClient
	machines   skerryv1connect.InstanceServiceClient
}

func (c benchCaller) run(ctx context.Context, instance string) error {
	res, err := c.executions.RunShell(ctx, connect.NewRequest(&skerryv1.RunShellRequest{Command: "echo ok", Options: &skerryv1.RunOptions{Instance: instance}}))
	if err == nil && (res.Msg.Execution.State != skerryv1.StateCompleted || res.Msg.Execution.Stdout.GetText() != "ok\n") {
		err = fmt.Errorf("the command did not complete: %v", res.Msg.Execution)
	}
	return err
}

func (c benchCaller) command(ctx context.Context) error { return c.run(ctx, "") }

func (c benchCaller) episode(ctx context.Context) error {
	return c.episodeIn(ctx, &skerryv1.InstanceSpec{Image: "box"})
}

// container is an episode beside a main process.
func (c benchCaller) container(ctx context.Context) error {
	return c.episodeIn(ctx, &skerryv1.InstanceSpec{Image: "box", Main: &skerryv1.MainProcess{Entrypoint: []string{"sleep", "1000"}}})
}

func (c benchCaller) episodeIn(ctx context.Context, spec *skerryv1.InstanceSpec) error {
	res, err := c.machines.StartInstance(ctx, connect.NewRequest(&skerryv1.StartInstanceRequest{Spec: spec}))
	if err != nil {
		return err
	}
	for i := 0; i < commandsPerEpisode && err == nil; i++ {
		err = c.run(ctx, res.Msg.Instance.Id)
	}
	_, deleted := c.machines.DeleteInstance(ctx, connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: res.Msg.Instance.Id}))
	return errors.Join(err, deleted)
}

// benchSide is one version's skerry dev, with the results of its rounds.
type benchSide struct {
	name                      string
	pid                       int
	callers                   []benchCaller
	rates, hostCPU, daemonCPU []float64
}

func newBenchSide(t *testing.T, name, bin string) *benchSide {
	d := devtest.NewUnder(t, []string{"sh", "-c", `shift; exec "$0" "$@"`, filepath.Join(bin, "skerry")}, []string{"--log-level", "warn"})
	t.Cleanup(d.Stop)
	s, image := &benchSide{name: name, pid: d.Ready.PID}, imagetest.Bash(t)
	for i := range releaseCallers {
		m := d.MachinesOf(t, fmt.Sprint("caller", i))
		m.Load("box", image)
		client := &http.Client{Transport: measure.Bearer{Token: m.Token, Base: &http.Transport{}}}
		s.callers = append(s.callers, benchCaller{skerryv1connect.NewExecutionServiceClient(client, d.Ready.Endpoint), skerryv1connect.NewInstanceServiceClient(client, d.Ready.Endpoint)})
	}
	return s
}

func (s *benchSide) round(t *testing.T, d time.Duration, commands float64, call func(benchCaller, context.Context) error) {
	syscall.Sync()
	host, daemons := measure.HostCPU(), measure.ProcessCPU(s.pid)
	rate, calls, err := measure.Rate(releaseCallers, d, func(i int) error { return call(s.callers[i], t.Context()) })
	if err != nil {
		t.Fatalf("%s: %v", s.name, err)
	}
	time.Sleep(300 * time.Millisecond) // the kernel's teardown belongs to this round
	s.rates = append(s.rates, rate)
	s.hostCPU = append(s.hostCPU, (measure.HostCPU()-host)/calls/commands)
	s.daemonCPU = append(s.daemonCPU, (measure.ProcessCPU(s.pid)-daemons)/calls/commands)
}

// TestMeasureRelease alternates the sides, and which of them is first, so that a drift of the machine affects both.
func TestMeasureRelease(t *testing.T) {
	commit, err := exec.Command("git", "rev-parse", "--verify", *against+"^{commit}").Output()
	if err != nil || *pairs < 1 || *roundTime <= 0 {
		t.Fatalf("the release %q must be a commit of this clone, and -pairs and -round must be positive", *against)
	}
	released := releasetest.Binaries(t, "../..", strings.TrimSpace(string(commit)))
	for _, row := range []struct {
		name     string
		commands float64
		call     func(benchCaller, context.Context) error
	}{{"commands", 1, benchCaller.command}, {"episodes", commandsPerEpisode, benchCaller.episode}, {"containers", commandsPerEpisode, benchCaller.container}} {
		t.Run(row.name, func(t *testing.T) {
			sides := []*benchSide{newBenchSide(t, "current", devtest.BinDir), newBenchSide(t, *against, released)}
			for _, s := range sides {
				warmUp := *s
				warmUp.round(t, time.Second, row.commands, row.call)
			}
			var ratios []float64
			for i := range *pairs {
				sides[i%2].round(t, *roundTime, row.commands, row.call)
				sides[1-i%2].round(t, *roundTime, row.commands, row.call)
				ratios = append(ratios, sides[0].rates[i]/sides[1].rates[i])
			}
			for _, s := range sides {
				t.Logf("%-8s %6.1f %s/s; CPU time per command %5.2f ms, of which %.2f ms in the daemons",
					s.name, medianOrZero(s.rates), row.name, medianOrZero(s.hostCPU), medianOrZero(s.daemonCPU))
			}
			t.Logf("ratio of the rates: %.2f (from %.2f to %.2f); medians of %d rounds of %v with %d callers",
				medianOrZero(ratios), slices.Min(ratios), slices.Max(ratios), *pairs, *roundTime, releaseCallers)
		})
	}
}
