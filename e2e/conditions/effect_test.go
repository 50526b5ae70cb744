package conditions

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/condition"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var active = os.Getenv(condition.Env)

// site is a cluster with one runner that executes.
type site struct {
	devtest.Machines
	// restarted reports whether a daemon is another process than at first.
	restarted func() bool
}

func withEachCluster(t *testing.T, runnerConfig string, test func(*testing.T, site)) {
	t.Run("dev", func(t *testing.T) {
		t.Parallel()
		m := devtest.NewMachines(t, runnerConfig)
		first := m.D.Cmd
		test(t, site{m, func() bool { return first.ProcessState != nil }})
	})
	t.Run("apart", func(t *testing.T) {
		t.Parallel()
		a := devtest.NewApartWith(t, "", runnerConfig, "one")
		coordinator, runner := a.Head.Cmd, a.Nodes["one"].Cmd
		test(t, site{a.MachinesOf(t, "ann"), func() bool { return coordinator.ProcessState != nil || runner.ProcessState != nil }})
	})
}

// check runs an image, and compares what has happened to the cluster with the condition.
func (s site) check(t *testing.T, image string) {
	t.Helper()
	x := s.Start(&skerryv1.InstanceSpec{Image: image})
	for range 3 {
		x.Prints("bash -c 'echo $IMAGE'", "busybox\n")
	}
	// Even the first file takes a round trip on the slow link.
	if waited := x.Get().ImageWaitMs; (waited >= 40) != (active == condition.Cold) {
		t.Errorf("under the condition %q, the instance has waited %d ms for its image", active, waited)
	}
	if got := s.restarted(); got != (active == condition.Restarted) {
		t.Errorf("under the condition %q, a daemon has restarted: %t", active, got)
	}
}

func TestConditionWithAnUploadedImage(t *testing.T) {
	t.Parallel()
	withEachCluster(t, "", func(t *testing.T, s site) { s.check(t, s.Load("box:1", imagetest.Bash(t))) })
}

func TestConditionWithARegistry(t *testing.T) {
	t.Parallel()
	registry := imagetest.StartRegistry(t, false)
	image := registry.Push(t, "box:1", imagetest.Bash(t))
	withEachCluster(t, registry.Config(), func(t *testing.T, s site) { s.check(t, image) })
}

// delayingWrapper starts each sandbox that has a fake chip a second late, and leaves a file to show that.
const delayingWrapper = `#!/bin/bash
[[ $1 == --args ]] || exec %[1]q "$@"
mapfile -d '' -u "$2" options
if [[ ${options[*]} == */dev/fakenpu* ]]; then
	touch %[2]q/$$
	sleep 1
fi
exec %[1]q "${options[@]}" "${@:3}"
`

// withSlowProbes returns a runner's setting with which the probes of its chips outlast its start.
func withSlowProbes(t *testing.T) string {
	t.Helper()
	bwrap, err := exec.LookPath("bwrap")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "bwrap") //nolint:usetesting // sandbox users cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if delayed, _ := filepath.Glob(filepath.Join(dir, "[0-9]*")); len(delayed) == 0 {
			t.Error("the wrapper has delayed no probe")
		}
		_ = os.RemoveAll(dir)
	})
	wrapper := devtest.WriteFile(t, filepath.Join(dir, "bwrap"), fmt.Sprintf(delayingWrapper, bwrap, dir))
	if err := errors.Join(os.Chmod(dir, 0o777), os.Chmod(wrapper, 0o755)); err != nil {
		t.Fatal(err)
	}
	return "sandbox: {bwrap: " + wrapper + "}\n"
}

func TestConditionLeavesListedChipsFree(t *testing.T) {
	t.Parallel()
	withEachCluster(t, "npu: {drivers: [fake], fake: 16}\n"+withSlowProbes(t), func(t *testing.T, s site) {
		free := strings.Repeat("f", 16)
		s.D.AwaitChips(t, free)
		for range 24 {
			started := s.D.Admin().Start(t, "true", nil)
			if got := s.D.Chips(t); got != free {
				t.Fatalf("under the condition %q, the chips are %s", active, got)
			}
			s.D.Admin().Wait(t, started.Id)
		}
	})
}

func TestConditionWithCommands(t *testing.T) {
	t.Parallel()
	withEachCluster(t, "", func(t *testing.T, s site) {
		c := s.Client()
		const commands = 8
		var last *skerryv1.Execution
		for i := range commands {
			last = c.Prints(t, nil, "echo >>lines; wc -l <lines", fmt.Sprintln(i+1))
			if visited := last.Runner == devtest.AwayRunner; visited != (active == condition.Away) {
				t.Errorf("under the condition %q, command %d has run on %s", active, i, last.Runner)
			}
		}
		// Each move raises the epoch, and the first visit has the epoch 2.
		if returned := last.Epoch > 2; returned != (active == condition.Away) {
			t.Errorf("under the condition %q, the workspace has the epoch %d", active, last.Epoch)
		}
	})
}
