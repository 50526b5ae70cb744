package sandbox

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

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
