package networks

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI12ALeaseThatGivesUpWithoutTheDaemonIsMarked(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewNPUs(t, "1")
	o := outage{Machines: d.MachinesOf(t, "ann"), executions: map[string]string{}}
	o.Client().Sh(t, "true") // it makes the workspace
	for name, during := range map[string]string{"waits": "skerry-lease echo ran &", "gives up": "skerry-lease --wait 1 true || echo $?"} {
		x := o.Start(&skerryv1.InstanceSpec{LeaseNpu: 1, Workspace: true})
		o.executions[name] = o.Client().Start(t, outageCase{before: "skerry-lease true", during: during}.script(name, "1"), x.Options()).Id
	}
	o.await("ready")
	d.Kill()
	d.Signal("down")
	o.await("asked")
	d.Start()
	if e := o.Client().Wait(t, o.executions["waits"]); e.State != skerryv1.StateCompleted || e.Stdout.GetText() != "ran\n" {
		t.Error(e)
	}
	if e := o.Client().Wait(t, o.executions["gives up"]); e.Verdict.Cause != ending.DaemonDown || e.Stdout.GetText() != "75\n" {
		t.Error(e)
	}
}
