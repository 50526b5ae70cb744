package cluster

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/internal/testkit/waittest"
)

// Operators crash, reimage, restore, copy and replace runners in a seeded order.
// After every step, each acknowledged file is readable or reported lost.
func TestI11AcknowledgedFilesUnderOperatorFaults(t *testing.T) {
	t.Parallel()
	o := &operator{b: up(t, "--coordinator-set", "replication.policy=on_commit"), random: seeded(t)}
	for _, policy := range []string{"on_commit", "none"} {
		o.writers = append(o.writers, newWriter(o.b, policy))
	}
	steps, end := o.steps(), time.Now().Add(soakTime(0))
	for round := 0; round == 0 || time.Now().Before(end); round++ {
		for _, i := range o.random.Perm(len(steps)) {
			o.take(steps[i])
		}
	}
}

type operator struct {
	b       *testbed
	random  *rand.Rand
	writers []*writer
}

type operatorStep struct {
	name string
	// destroys: data that only this runner has may be lost.
	destroys bool
	do       func(runner string)
}

func (o *operator) steps() []operatorStep {
	restart := func(script string) func(string) { return func(r string) { o.restart(r, script) } }
	return []operatorStep{
		{"crashed", false, restart("")},
		{"workspace directories purged", false, restart("rm -r data/workspaces")},
		{"data_dir copied to a new disk", false, restart("cp -a data new; rm -r data; mv new data")},
		{"started without its disk, then with it", false, func(r string) {
			o.restart(r, "mv data disk; mkdir -m 711 data; cp -a disk/tls data")
			o.restart(r, "rm -r data; mv disk data")
		}},
		{"second daemon on a copy", false, o.duplicate},
		{"workspaces moved away", false, o.evacuate},
		{"store deleted", true, restart("rm -r data/cas")},
		{"reimaged", true, o.reimage},
		{"reimaged while the leader is down", true, func(r string) {
			leader := o.b.awaitLeader()
			o.b.run("kill", leader)
			o.b.awaitLeader()
			o.reimage(r)
			o.b.run("start", leader)
		}},
		{"restored from a backup", true, func(r string) {
			o.restart(r, "cp -a data backup")
			o.write()
			o.restart(r, "rm -r data; mv backup data")
		}},
		{"removed and added again", true, func(r string) { o.b.run("replace", r) }},
	}
}

func (o *operator) take(step operatorStep) {
	o.write()
	ws := o.writers[o.random.IntN(len(o.writers))].workspace()
	runner := ws.Runner
	if o.random.IntN(4) == 0 && ws.Replication.Runner != "" {
		runner = ws.Replication.Runner
	}
	o.b.t.Logf("%s: %s", runner, step.name)
	for _, w := range o.writers {
		w.atRisk = step.destroys && w.workspace().Runner == runner
	}
	step.do(runner)
	for _, w := range o.writers {
		w.check()
	}
}

func (o *operator) write() {
	for _, w := range o.writers {
		w.write(o.random.IntN(2) == 0)
	}
}

func (o *operator) shell(runner, script string) ([]byte, error) {
	cmd := exec.Command("bash", "-ec", suitetest.DataDirPrelude+script)
	cmd.Dir = o.b.nodeDir(runner)
	return cmd.CombinedOutput()
}

func (o *operator) restart(runner, script string) {
	o.b.run("kill", runner)
	o.b.awaitRunner(runner, "down")
	if out, err := o.shell(runner, script); err != nil {
		o.b.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	o.b.run("start", runner)
	o.b.awaitRunner(runner, "up")
}

func (o *operator) reimage(runner string) {
	var out struct{ Secret string }
	o.b.admin("JoinService/CreateJoinToken", map[string]any{"role": "runner", "name": runner}, &out)
	if err := os.WriteFile(filepath.Join(o.b.nodeDir(runner), "join.token"), []byte(out.Secret), 0o600); err != nil {
		o.b.t.Fatal(err)
	}
	o.restart(runner, "rm -r data")
}

func (o *operator) duplicate(runner string) {
	for _, n := range o.b.Nodes {
		if n.Name != runner {
			continue
		}
		// Paused, so that the copy is consistent. The duplicate stays in the node's network namespace.
		o.b.run("pause", runner)
		out, err := o.shell(runner, "cp -a data copy")
		o.b.run("resume", runner)
		if err == nil {
			out, err = o.shell(runner, fmt.Sprintf(`trap 'rm -r copy' EXIT; timeout 60 nsenter -n -t %[1]d "$(readlink /proc/%[1]d/exe)" --config config.yaml --data-dir "$PWD/copy"`, n.Process.PID))
		}
		if err == nil || !strings.Contains(string(out), "duplicate runner") {
			o.b.t.Fatalf("second daemon: %v\n%s", err, out)
		}
	}
}

func (o *operator) evacuate(runner string) {
	for _, w := range o.writers {
		if ws := w.workspace(); ws.Runner == runner {
			o.b.admin("WorkspaceService/ReassignWorkspace", map[string]any{"workspace": ws.ID}, nil)
		}
	}
}

// writer is an agent that remembers which files were acknowledged.
type writer struct {
	b             *testbed
	token, policy string
	written       int
	// files maps each name, which is also the content, to its snapshot number.
	files map[string]uint64
	// replicated is the newest snapshot known to be on a second runner.
	replicated uint64
	atRisk     bool
	inbox      string
}

func newWriter(b *testbed, policy string) *writer {
	w := &writer{b: b, token: b.newAgent("writer-" + policy), policy: policy, files: map[string]uint64{}, inbox: "0"}
	b.as(w.token, "FileService/ListFiles", map[string]any{}, nil)
	b.as(w.token, "WorkspaceService/SetReplication", map[string]any{"workspace": w.workspace().ID, "policy": policy}, nil)
	return w
}

func (w *writer) workspace() workspace { return w.b.workspaces(w.token)[0] }

func (w *writer) write(awaitReplica bool) {
	w.written++
	name := fmt.Sprint("f", w.written)
	var out struct{ Snapshot snapshot }
	w.b.as(w.token, "FileService/WriteFile", map[string]any{"path": name, "text": name, "ifExists": "overwrite"}, &out)
	w.files[name] = out.Snapshot.Seq
	waittest.Until(w.b.t, "replica", func() bool {
		r := w.workspace().Replication
		w.replicated = r.Seq
		return !awaitReplica || w.policy == "none" || r.Digest == out.Snapshot.Digest
	})
}

func (w *writer) check() {
	t := w.b.t
	var ws workspace
	settled := func() bool { ws = w.workspace(); return ws.State == "ready" || ws.State == "lost" }
	waittest.Until(w.b.t, "settled workspace", settled)
	if ws.State == "lost" {
		got := w.b.agents.call(t.Context(), w.b.Endpoint, w.token, "FileService/ListFiles", map[string]any{}, nil)
		if !w.atRisk || got.reason != "WORKSPACE_LOST" {
			t.Fatalf("%s: lost; at risk: %v; a read gives %s", w.policy, w.atRisk, got)
		}
		w.b.admin("WorkspaceService/ReassignWorkspace", map[string]any{"workspace": ws.ID, "acceptLoss": true}, nil)
		waittest.Until(w.b.t, "recovered workspace", settled)
	}
	restored, reported := w.restoredFrom()
	var out struct{ Execution execution }
	w.b.as(w.token, "ExecutionService/RunShell", map[string]any{"command": "grep -r '' || true"}, &out)
	have := strings.Fields(w.b.ended(w.token, out.Execution.ID).Stdout.Text)
	maps.DeleteFunc(w.files, func(name string, seq uint64) bool {
		missing := !slices.Contains(have, name+":"+name)
		if missing && !(w.atRisk && reported && seq > max(restored, w.replicated)) {
			t.Fatalf("%s: %s of snapshot %d is missing; at risk: %v, reported: %v, restored from %d, replicated %d", w.policy, name, seq, w.atRisk, reported, restored, w.replicated)
		}
		return missing
	})
	// A rebuilt store numbers its snapshots from 1 again.
	for name, seq := range w.files {
		if reported {
			w.files[name] = min(seq, restored)
		}
	}
}

// restoredFrom returns the snapshot that the newest unread inbox notice names.
func (w *writer) restoredFrom() (seq uint64, reported bool) {
	var out struct {
		Entries []struct{ Seq, Kind, Text string }
	}
	w.b.as(w.token, "InboxService/ReadInbox", map[string]any{"after": w.inbox}, &out)
	for _, e := range out.Entries {
		if w.inbox = e.Seq; e.Kind == "workspace_restored" {
			_, number, _ := strings.Cut(e.Text, "snapshot ")
			seq, reported = 0, true
			fmt.Sscan(number, &seq)
		}
	}
	return seq, reported
}
