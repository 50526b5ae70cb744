package instances

import (
	"strings"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func shellCheck(script string) *skerryv1.HealthCheck {
	return &skerryv1.HealthCheck{Test: []string{"CMD-SHELL", script}, IntervalMs: 100, Retries: 2}
}

func awaitHealth(x devtest.Machine, state string) (health *skerryv1.InstanceHealth) {
	x.T.Helper()
	x.D.Eventually("the instance is "+state, func() bool {
		health = x.Get().Health
		return health.GetState() == state
	})
	return health
}

func startHealthy(m devtest.Machines, spec *skerryv1.InstanceSpec) (devtest.Machine, *skerryv1.InstanceHealth) {
	m.T.Helper()
	in := devtest.Succeed(m.T, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec, WaitHealthy: true}).Instance
	return m.Adopt(in.Id), in.Health
}

func healthStates(m devtest.Machines) {
	t := m.T
	x, health := startHealthy(m, &skerryv1.InstanceSpec{Image: "box", User: "app", HealthCheck: shellCheck(`printf "$USER\377" >/dev/stderr; seq 20000; test -e /tmp/up`)})
	if health.GetState() != "unhealthy" || health.Failures < 2 || health.ExitCode != 1 || !strings.HasPrefix(health.Output, "app?1\n") || len(health.Output) != 4096 {
		t.Fatalf("%v", health)
	}
	devtest.Succeed(t, m.API().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: x.ID})
	x.Prints("touch /tmp/up", "")
	awaitHealth(x, "healthy")
	x.Halt()
	awaitHealth(x, "unhealthy")
	x.Resume()
	awaitHealth(x, "healthy")
	x.Halt()
}

func TestHealthChecks(t *testing.T) {
	t.Parallel()
	m := loadMainImage(t, devtest.Shared(t))
	missing, health := startHealthy(m, &skerryv1.InstanceSpec{HealthCheck: &skerryv1.HealthCheck{Test: []string{"CMD", "missing"}, IntervalMs: 100}})
	devtest.WantTexts(t, health.GetOutput(), "could not start", "missing")
	slow := &skerryv1.InstanceSpec{Image: "box", HealthCheck: shellCheck("sleep 1000 & echo $! >>/pids; wait")}
	slow.HealthCheck.TimeoutMs = 100
	x, health := startHealthy(m, slow)
	if health.GetExitCode() != -1 || !strings.Contains(health.Output, "timeout of 100ms") {
		t.Errorf("%v", health)
	}
	if ids := m.Client().Listed(t, &skerryv1.ListExecutionsRequest{}); len(ids) > 0 {
		t.Errorf("checks are listed: %v", ids)
	}
	x.Prints("until [ -s /pids ] && [ ! -e /proc/$(head -n1 /pids) ]; do sleep 0.05; done", "")

	paused := devtest.Succeed(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: x.ID}).Instance.Health
	before := missing.Get().Health.Failures
	m.D.Eventually("several intervals pass", func() bool { return missing.Get().Health.Failures > before+4 })
	if now := x.Get().Health; !proto.Equal(now, paused) {
		t.Errorf("checked while paused: %v, then %v", paused, now)
	}
	x.Resume()
	m.D.Eventually("the checks continue", func() bool { return x.Get().Health.Failures > paused.Failures })
	x.Halt()
	missing.Halt()
	healthStates(m)
}

func TestAWaitForHealthHoldsNoLock(t *testing.T) {
	t.Parallel()
	m := devtest.Shared(t).MachinesOf(t, "ann")
	spec := &skerryv1.InstanceSpec{HealthCheck: shellCheck("test -e /tmp/up")}
	spec.HealthCheck.StartPeriodMs, spec.HealthCheck.StartIntervalMs = uint32(time.Hour.Milliseconds()), 100
	var waiter sync.WaitGroup
	defer waiter.Wait()
	waiter.Go(func() {
		res, err := m.API().StartInstance(t.Context(), connect.NewRequest(&skerryv1.StartInstanceRequest{Spec: spec, IdempotencyKey: "k", WaitHealthy: true}))
		if err != nil || res.Msg.Instance.Health.GetState() != "healthy" {
			t.Errorf("%v, %v", res, err)
		}
	})
	m.D.Eventually("a check has failed", func() bool {
		list := devtest.Succeed(t, m.API().ListInstances, &skerryv1.ListInstancesRequest{}).Instances
		return len(list) == 1 && list[0].Health.GetExitCode() == 1
	})
	m.Adopt(devtest.Succeed(t, m.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec, IdempotencyKey: "k"}).Instance.Id).Prints("touch /tmp/up", "")
}

func TestHealthCheckAndStopSignalOfADockerfile(t *testing.T) {
	t.Parallel()
	m := loadMainImage(t, devtest.Shared(t))
	context := t.TempDir()
	devtest.WriteFile(t, context+"/Dockerfile", `FROM box
ARG SIGNAL=SIGUSR2
STOPSIGNAL $SIGNAL
SHELL ["env", "FROM=shell", "sh", "-c"]
HEALTHCHECK --interval=100ms CMD echo $FROM
ENTRYPOINT ["sleep", "1000"]`)
	m.D.CommandAs(m.Token, "image", "build", "-t", "built", context)
	plain := m.Start(&skerryv1.InstanceSpec{Image: "built"})
	if in := plain.Get(); in.Health != nil {
		t.Errorf("without an option: %v", in)
	}
	devtest.Succeed(t, m.API().SnapshotInstance, &skerryv1.SnapshotInstanceRequest{InstanceId: plain.ID, Name: "copy"})
	if _, health := startHealthy(m, &skerryv1.InstanceSpec{Image: "copy"}); health.GetState() != "healthy" || health.Output != "shell\n" {
		t.Errorf("%v", health)
	}
	x := m.Start(&skerryv1.InstanceSpec{Image: "copy", Main: &skerryv1.MainProcess{}})
	awaitHealth(x, "healthy")
	x.Halt()
	wantExit(x, 140, "", "")
	if _, health := startHealthy(m, &skerryv1.InstanceSpec{Image: "box"}); health != nil {
		t.Errorf("without a check: %v", health)
	}
}
