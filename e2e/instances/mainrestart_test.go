package instances

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

func mainOutlivesTheDaemon(m devtest.Machines, endDaemon func()) {
	service, job := scriptSpec("trap 'exit 6' USR1"+idle), scriptSpec("echo up; until [ -e go ]; do sleep 0.05; done; exit 4")
	service.HealthCheck, job.Workspace = shellCheck("test ! -e /down"), true
	running := awaitMainLog(startMain(m, service), "up\n")
	ending := awaitMainLog(startMain(m, job), "up\n")
	rebooted := awaitMainLog(startMain(m, scriptSpec("true"+idle)), "up\n")
	awaitHealth(running, "healthy")
	execution := running.Get().MainExecution

	endDaemon()
	m.D.Signal("go")
	m.D.Eventually("the instance stops without the daemon", func() bool {
		_, err := os.Stat(filepath.Join(dir(ending), "run", "exit.json"))
		return err == nil
	})
	powerOff(rebooted)
	if err := os.Remove(filepath.Join(dir(rebooted), "run", "shim.json")); err != nil { // it is not synced
		m.T.Fatal(err)
	}
	m.D.Start()

	wantExit(ending, 4, "exited with code 4", "up\n")
	wantExit(rebooted, 255, "the host was restarted", "up\n")
	running.Prints("touch /down", "")
	awaitHealth(running, "unhealthy")
	devtest.Succeed(m.T, rpc.NewRunnerServiceClient(m.HTTP()).DrainRunner, &skerryv1.DrainRunnerRequest{Runner: "local", DeadlineS: new(uint32(0))})
	if in := wantExit(running, 6, "drained", "up\n"); in.MainExecution != execution {
		m.T.Errorf("it ran again: %v", in)
	}
}

// Each round kills the daemon while starts are at different steps, and then repeats them with their keys.
func TestI3MainProcessRunsOnceThroughCrashes(t *testing.T) {
	t.Parallel()
	m := loadMainImage(t, devtest.New(t, "SKERRY_RUNNERD_KEEP_EXECUTIONS=1"))
	early := startMain(m, scriptSpec("echo early"))
	for round := range suitetest.Size(2, 40) {
		var starts []*skerryv1.StartInstanceRequest
		var calls sync.WaitGroup
		api := m.API()
		for i := range 5 {
			start := &skerryv1.StartInstanceRequest{IdempotencyKey: fmt.Sprint(round, "-", i), Spec: scriptSpec("echo ran >>/runs; cat /runs; exit 7")}
			starts = append(starts, start)
			calls.Go(func() { _, _ = api.StartInstance(t.Context(), connect.NewRequest(start)) })
			time.Sleep(time.Duration(10+7*round%30) * time.Millisecond) // only moves the crash
		}
		m.D.Kill()
		calls.Wait()
		m.D.Start()
		for _, start := range starts {
			wantExit(m.Adopt(devtest.Succeed(t, m.API().StartInstance, start).Instance.Id), 7, "exited with code 7", "ran\n")
		}
	}
	mainOutlivesTheDaemon(m, m.D.Kill)
	wantExit(early, 0, "", "early\n") // retention has run at each start
}
