package sandbox

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/waittest"
	"skerry.internal/sandbox/supervisor"
)

func TestI2InstanceCommandRepliesWithWhatItsFilesContain(t *testing.T) {
	m := newMachine(t, nil)
	for script, short := range map[string]bool{"echo out; echo err >&2; exit 3": true, "true": true, "yes | head -c 5000": false} {
		command := m.launch(t, script, nil)
		replied := command.end(t).Exit
		if stored, _, err := supervisor.ReadExit(command.Dir()); err != nil || !reflect.DeepEqual(replied, stored) {
			t.Errorf("%s: the reply has %+v, the file %+v, %v", script, replied, stored, err)
		}
		wantOut, wantErr, err := supervisor.Summary(command.Dir(), 100)
		stdout, stderr, ok := command.ShortSummary(100, nil, nil)
		if err != nil || ok != short || ok && (!reflect.DeepEqual(stdout, wantOut) || !reflect.DeepEqual(stderr, wantErr)) {
			t.Errorf("%s: the reply has %+v, %+v, %v; the log %+v, %+v, %v", script, stdout, stderr, ok, wantOut, wantErr, err)
		}
		own, _ := os.Stat(filepath.Join(command.Dir(), "shim.json"))
		instances, _ := os.Stat(filepath.Join(m.Dir(), "shim.json"))
		if !os.SameFile(own, instances) {
			t.Errorf("%s: it has an identity file of its own", script)
		}
	}
}

func TestI2InstanceCommandIsReachableFromItsStart(t *testing.T) {
	m, ctx := newMachine(t, nil), waittest.Context(t)
	command := m.launch(t, "sleep 1000", nil)
	if status, err := command.Status(ctx); err != nil || status.ShimPID == 0 {
		t.Fatalf("its supervisor did not respond: %+v, %v", status, err)
	}
	found, state, err := supervisor.Attach(ctx, command.Dir())
	if err != nil || state != supervisor.StateRunning {
		t.Fatal(state, err)
	}
	if err := found.Cancel(ctx, "enough"); err != nil { // only the file can carry this before there is a socket
		t.Fatal(err)
	}
	if r := command.end(t); r.Kind != supervisor.KindCancelled {
		t.Errorf("%+v", r.Exit)
	}
}

// Commands borrow init's memory, with which Linux associates the score.
func TestI10ConcurrentCommandsKeepTheirOOMScore(t *testing.T) {
	m := newMachine(t, nil)
	const script = "read own </proc/self/oom_score_adj; echo $own"
	var commands []*begun
	for range 30 {
		commands = append(commands, m.launch(t, script, nil))
	}
	for _, command := range commands {
		if r := command.end(t); r.stdout != "1000\n" {
			t.Errorf("%q: %+v", r.stdout, r.Exit)
		}
	}
}

// onOneCPU starts an instance in which a new command often runs before init does: init shares
// one CPU with its commands, and does not preempt them when it wakes.
func onOneCPU(t *testing.T) machine {
	t.Helper()
	cpus, err := NewProcessors()
	if err != nil {
		t.Fatal(err)
	}
	m := newMachine(t, nil)
	status, err := m.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", status.LeaderPID))
	if err != nil {
		t.Fatal(err)
	}
	var one unix.CPUSet
	one.Set(cpus.allowed[0])
	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		batch := &unix.SchedAttr{Policy: unix.SCHED_BATCH, Flags: unix.SCHED_FLAG_RESET_ON_FORK}
		if err := errors.Join(unix.SchedSetaffinity(id, &one), unix.SchedSetAttr(id, batch, 0)); err != nil {
			t.Fatal(err)
		}
	}
	return m
}

// Otherwise, a command that fills the memory at once can end its instance.
//
//skerry:test slow
func TestI10InitHasItsOwnOOMScoreWhenACommandRuns(t *testing.T) {
	m := onOneCPU(t)
	const script = "read init </proc/1/oom_score_adj; read own </proc/self/oom_score_adj; echo $((init < own)) $own"
	for range 200 {
		m.expect(t, "", script, "1 1000\n")
	}
	for range 50 { // these get a copy of init's memory
		m.expect(t, "app", script, "1 1000\n")
	}
}

//skerry:test slow
func TestACommandThatStartsDuringAPauseDoesNotRun(t *testing.T) {
	m := onOneCPU(t)
	earlier := m.launch(t, "sleep 1000", nil)
	m.await(t, "("+sleepers+") | grep 1000")
	if err := m.Pause(t.Context()); err != nil {
		t.Fatal(err)
	}
	var commands []*begun
	for range 30 {
		commands = append(commands, m.launch(t, "echo $EPOCHREALTIME", nil))
	}
	m.awaitChildren(t, "^[^Z]{31}$")
	// Until their exec, the new commands have copies of init's descriptors.
	if err := earlier.Cancel(t.Context(), "enough"); err != nil || earlier.end(t).Kind != supervisor.KindCancelled {
		t.Errorf("a paused command was not cancelled: %v", err)
	}
	resumed := float64(time.Now().UnixMicro()) / 1e6
	if err := m.Resume(t.Context()); err != nil {
		t.Fatal(err)
	}
	for _, command := range commands {
		r := command.end(t)
		if ran, err := strconv.ParseFloat(strings.TrimSpace(r.stdout), 64); err != nil || ran < resumed {
			t.Errorf("it ran at %q, and the pause ended at %f: %+v", r.stdout, resumed, r.Exit)
		}
	}
}
