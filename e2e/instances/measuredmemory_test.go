package instances

import (
	"fmt"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// growForever takes memory as fast as one process can.
const growForever = "tail /dev/zero"

func TestAnInstanceWithoutACgroupLosesOnlyTheExcess(t *testing.T) {
	t.Parallel()
	d := devtest.NewSingleIDDev(t, nil)
	in := d.Machines(t, d.Ready.Token).Start(&skerryv1.InstanceSpec{Memory: "200M", Shm: "180M"})
	run := func(script string) *skerryv1.Execution {
		return in.Client().Wait(t, in.Client().Start(t, script, in.Options()).Id)
	}
	in.Prints(holdMemory(40), "")
	wantCause(t, run(growForever), "oom_killed", ending.Memory)
	if e := in.Prints(growForever+" | wc -c", "0\n"); !strings.Contains(e.Verdict.Hint, "may be incomplete") {
		t.Errorf("a pipeline that has lost its first command: %v", e.Verdict)
	}
	in.Prints(stillHolds, "dd\n")

	in.Prints(`mkfifo ~/never; for i in 1 2 3; do dd if=/dev/zero bs=110M count=1 1<>~/never 2>/dev/null & done
		until [ $(jobs -pr | wc -l) -le 1 ]; do sleep 0.05; done; sleep 0.2; jobs -pr | wc -l; kill $(jobs -pr); wait`, "1\n")
	in.Prints(stillHolds, "dd\n")

	// The files stay. They cost the largest process, and not the small ones after it.
	in.Prints(`head -c 175M /dev/zero >/dev/shm/big; while grep -qs RssAnon /proc/$(<~/pid)/status; do sleep 0.05; done`, "")
	wantCause(t, in.Prints("sleep 0.3; rm /dev/shm/big; echo free", "free\n"), "exited", ending.Exited)

	// The writer itself is the victim, and frees almost nothing.
	small := in.Start(&skerryv1.InstanceSpec{Memory: "100M"})
	full := small.Client().Wait(t, small.Client().Start(t, "exec cat /dev/zero >/dev/shm/big", small.Options()).Id)
	wantCause(t, full, "oom_killed", ending.Memory)
	wantCause(t, small.Prints("sleep 0.3 | cat | cat; rm /dev/shm/big; echo free", "free\n"), "exited", ending.Exited)
	if got := in.Get(); got.Fault != nil || got.State != skerryv1.InstanceRunning {
		t.Errorf("the instance is %v", got)
	}
}

// The job's own limit would make the kill the cluster's fault.
func TestAMeasuredLimitKeepsTheJobSafe(t *testing.T) {
	t.Parallel()
	m := inJob(t, 4096, noCgroups)
	neighbour := m.Start(nil)
	neighbour.Prints(holdMemory(100), "")
	hog := fmt.Sprintf("%s & %[1]s; wait", growForever)
	e := m.Client().Wait(t, m.Client().Start(t, hog, &skerryv1.RunOptions{Memory: "256M"}).Id)
	wantCause(t, e, "oom_killed", ending.Memory)
	neighbour.Prints(stillHolds, "dd\n")
}
