package devices

import (
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestTheLimitOfThreadsIsNamed(t *testing.T) {
	t.Parallel()
	const threads = `python3 -c 'import threading, time
for _ in range(100): threading.Thread(target=time.sleep, args=[600], daemon=True).start()'`
	m := devtest.NewMachines(t, "limits: {processes: 60}\nnpu: {drivers: [fake], fake: 1}\n")
	m.D.AwaitChips(t, "f")
	c := m.Client()
	run := func(command string, o *skerryv1.RunOptions) *skerryv1.Verdict {
		return c.Wait(t, c.Start(t, command, o).Id).Verdict
	}
	x := m.Start(&skerryv1.InstanceSpec{})
	for _, o := range []*skerryv1.RunOptions{nil, {Instance: x.ID}} {
		devtest.WantTexts(t, run(threads, o).Hint, "raise limits.processes")
	}

	m.D.RequireCgroups()
	const silently = threads + " 2>/dev/null || true"
	devtest.WantTexts(t, run(silently, &skerryv1.RunOptions{Npu: 1}).Detail, "the kernel refused", "limits.processes is 60")
	limited := &skerryv1.RunOptions{Instance: m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", imagetest.Bash(t)), MaxProcesses: 10}).ID}
	devtest.WantTexts(t, run(`sh -c 'trap "kill -9 \$all" EXIT; for i in $(seq 20); do sleep 600 & all="$all $!"; done'`, limited).Detail, "the kernel refused", "max_processes")
	if detail := run("true", limited).Detail; strings.Contains(detail, "refused") {
		t.Errorf("the next command: %s", detail)
	}
}
