//go:build bench

package slurm

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// diskSite keeps its pilots' data on a disk, where commits cost what they do on a node.
func diskSite(t *testing.T, keys string) *site {
	s := newSite(t, "")
	dir, err := os.MkdirTemp("/var/tmp", "skerry-bench.")
	s.check(err)
	t.Cleanup(func() { s.killJobs(); _ = os.RemoveAll(dir) })
	s.check(os.Chown(dir, s.uid, s.uid))
	s.scratch = dir
	s.configure(keys)
	s.provision()
	return s
}

func (s *site) nanoseconds(line string) (all []time.Duration) {
	for field := range strings.FieldsSeq(s.run(line)) {
		n, err := strconv.ParseInt(field, 10, 64)
		s.check(err)
		all = append(all, time.Duration(n))
	}
	return all
}

func median(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[len(all)/2].Round(100 * time.Microsecond)
}

// The clock runs from the start of the batch script, whose login shell reads the profile, to
// the first line of a command that waited for the pilot.
func TestMeasurePilotStart(t *testing.T) {
	s := diskSite(t, `gres: "npu:2", time_limit: 60, idle_timeout: 1s, setup: ":"`)
	s.write(s.home+"/.bash_profile", "date +%s%N >~/started\n")
	var took []time.Duration
	for range 7 {
		stamps := s.nanoseconds("ann sh --wait 1m 'date +%s%N'; cat started")
		took = append(took, stamps[0]-stamps[1])
		s.empty()
	}
	t.Logf("job start to first work, p50 of %d: %v, longest %v (budget 3 s)", len(took), median(took), slices.Max(took).Round(time.Millisecond))
}

// An agent has a connection open, while skerry and srun start a process for each command.
func TestMeasureWarmPilot(t *testing.T) {
	const rounds = 51
	s := diskSite(t, "time_limit: 60, min: 1")
	cfg := s.api
	cfg.Token = s.run("skerry token create --agent ann")
	ann, err := client.New(cfg)
	s.check(err)
	defer ann.Close()
	s.run("ann sh --wait 1m true")
	s.killProvisioner() // the test's interval is unusually short

	program := func(args ...string) func() {
		return func() {
			cmd := s.command("")
			cmd.Path, cmd.Args, cmd.Env = args[0], args, append(cmd.Env, "SKERRY_TOKEN="+cfg.Token)
			s.output(cmd)
		}
	}
	ways := []func(){
		func() {
			res, err := ann.Executions.RunShell(t.Context(), connect.NewRequest(&skerryv1.RunShellRequest{Command: "true"}))
			if err != nil || res.Msg.Execution.State != skerryv1.StateCompleted {
				t.Fatal(res, err)
			}
		},
		program(binDir+"/skerry", "sh", "true"),
		program("/usr/bin/srun", "--jobid="+s.occupy(""), "true"),
	}
	took := make([][]time.Duration, len(ways))
	for range rounds {
		for i, way := range ways {
			start := time.Now()
			way()
			took[i] = append(took[i], time.Since(start))
		}
	}
	t.Logf("true on a warm pilot, p50 of %d: %v by the API, %v by skerry sh; srun in an allocation %v (budget: no slower)", rounds, median(took[0]), median(took[1]), median(took[2]))
}
