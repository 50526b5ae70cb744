package slurm

import "testing"

const upNode = "skerry up --fake-npus 4 --runner-key 'npu.drivers=[fake]' "

// waitsInSandbox is a command that has written a file, and runs until it is stopped.
const waitsInSandbox = `skerry sh --wait 1h 'echo $0-kept >"$1"; echo started; sleep 1d' `

func TestUpWithACommandOnANode(t *testing.T) {
	t.Parallel()
	h := newHost(t).withUp()
	h.want("skerry up -- skerry sh 'echo hello | tee note' 2>&1 | sed '/^skerry: waiting for /d'", "hello")
	h.nothingRuns()
	h.contains("skerry up -- skerry sh --background 'sleep 1d' 2>&1", "1 execution(s) that it did not wait for were cancelled")
	h.want("echo piped | skerry up -- skerry sh -i 'cat - note; exit 7' || echo $?; ls .config/skerry/context.json 2>/dev/null || true", "piped\nhello\n7")
	h.want("skerry up -- no-such-program || echo $?", "127")
	h.refused(`skerry up -- sh -c 'kill -9 $(skerry status | awk "/^coordinator/ {print \$4}"); until skerry status | grep -q "^coordinator *stopped"; do sleep 0.1; done'`, "coordinator process ended before")
	h.nothingRuns()

	// A cluster that is in use stays as it is.
	h.contains(`skerry up --fake-npus 2 -- env -u SKERRY_CONTEXT skerry up -- skerry sh --wait 1h --npu 2 'ls | wc -l' 2>&1`, "up-spare-1", "\n0")
	h.run("skerry up")
	id := h.background("echo started; sleep 1d")
	h.contains("skerry up -- skerry sh --wait 1h 'echo beside' 2>&1", "up-spare-1", "beside")
	h.refused("skerry up --dir "+upDir+" -- true", "stop it with skerry down")
	h.contains("skerry exec status "+id, "running")
	h.want("skerry file cat note; skerry down >&2", "hello")
	h.nothingRuns()
}

func TestUpWithACommandOutlastsTheUsualWait(t *testing.T) {
	t.Parallel()
	h := newHost(t).withUp()
	h.want("skerry up -- skerry sh 'sleep 32; echo finished'", "finished")
}

func TestUpWithACommandSavesItsDataAtASignal(t *testing.T) {
	t.Parallel()
	h := newHost(t).withUp()
	for _, c := range []struct{ name, command, kill string }{
		{"term", "", "kill -TERM $!"},
		{"deaf", `sh -c 'trap "" TERM; "$@" & until skerry status | grep -q "^coordinator *stopped"; do sleep 0.1; done; kill $!' sh `, "kill -TERM $!"},
		{"all", "", "kill -TERM $(pgrep -u $UID 'skerry|runnerd|coordinator|bwrap|sleep') || true"},
		// The command ends before the signal reaches skerry up. The stopped runner delays the shutdown until then.
		{"late", "", `pkill -STOP -u $UID -x runnerd; while pkill -u $UID -f '^skerry sh'; do sleep 0.1; done; kill -TERM $!; pkill -CONT -u $UID -x runnerd`},
		{"kill", "", "kill -KILL $!"},
	} {
		h.run("rm -f out; skerry up -- " + c.command + waitsInSandbox + c.name + " >out 2>&1 & until grep -qs started out; do sleep 0.1; done; " + c.kill + "; wait $! || true")
		if c.name != "kill" {
			h.contains("cat out", "a signal has ended the cluster")
		}
		h.want("skerry up -- skerry file cat "+c.name+" 2>&1 | sed '/^skerry: waiting for /d'", "bash-kept")
		h.contains("skerry up -- skerry status", "No work is running")
	}
	h.run("kill $(pgrep -u $UID -x skerry) || true") // the client of the killed command may still try to connect
	h.nothingRuns()
}

func TestUpWithACommandKeepsToItsJob(t *testing.T) {
	t.Parallel()
	h := newHost(t).withUp()
	h.write(h.home+"/nodes", "first\nsecond\n")
	const pbs = "PBS_JOBID=17.server NCPUS=1 PBS_NODEFILE=$PWD/nodes "
	h.contains(pbs+"FAKE_VISIBLE_DEVICES=1,3 "+upNode+`-- sh -c 'skerry sh --wait 1h "echo cpus \$(nproc)"; skerry npu devices; skerry sh --npu 3 true || true' 2>&1`,
		"has 2 nodes", "cpus 1\n", "fake1", "fake3", "the host has 2 such")
	h.contains(pbs+`skerry up -- sh -c 'skerry sh --npu 1 true || echo refused' 2>&1`, "list them in FAKE_VISIBLE_DEVICES", "refused")
	// The job's limits are not saved.
	h.want("skerry up -- skerry sh --wait 1h --npu 4 nproc", h.run("nproc"))
	h.nothingRuns()
}

func TestUpWithACommandLeavesTheDirectoryToSlurm(t *testing.T) {
	t.Parallel()
	h := newCluster(t, "").withUp()
	h.contains("skerry up -- skerry sh --wait 1h 'echo here | tee note' 2>&1", "without Slurm", "here")
	h.run(h.upLine())
	h.want("skerry up --local -- skerry file cat note; skerry down >&2", "here")
	h.nothingRuns()
}
