package instances

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI11AMainProcessAndItsCheckMove(t *testing.T) {
	t.Parallel()
	a := devtest.NewApart(t, "", "one")
	m, image := a.MachinesOf(t, "ann"), imagetest.Busybox(t)
	image.Config.Cmd, image.Config.StopSignal = []string{"sh", "-c", "echo ran >>/runs; cat /runs" + idle}, "SIGUSR1"
	x := startMain(m, &skerryv1.InstanceSpec{Image: m.Load("box", image), Main: &skerryv1.MainProcess{}, HealthCheck: shellCheck("true")})
	awaitMainLog(x, "ran\nup\n")
	a.Node("two")
	a.Up("two")
	devtest.OperateJSON[skerryv1.DrainRunnerResponse](a, "runner", "drain", "one", "--migrate", "--deadline", "0s")
	if in := wantExit(x, 138, "drained", "ran\nup\n"); in.Runner != "two" {
		t.Errorf("%v", in)
	}
	x.Resume()
	awaitHealth(x, "healthy")
	awaitMainLog(x, "ran\nran\nup\n").Halt()
	wantExit(x, 138, "on request", "ran\nran\nup\n")
}
