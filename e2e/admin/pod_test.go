package admin

import (
	"os/exec"
	"syscall"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
)

// The suite kubernetes has real pods. Here, a cgroup stands in for the container.
func TestRunnerOfAPodDrainsAtSIGTERM(t *testing.T) {
	t.Parallel()
	s, api := devtest.NewSetupShell(t), suitetest.FreeAddress(t)
	s.Run("coordinator init --advertise " + api + devtest.HostFlags("head") + " | sed 's/.* //' >token")
	s.Daemon("coordinator --config etc/head.yaml")
	s.Run(`echo "{name: n1, data_dir: $PWD/n1, coordinators: ['https://` + api + `'], metrics_listen: '', npu: {drivers: [fake], fake: 4}}" >pod.yaml`)
	start := func(drain string) *exec.Cmd {
		pod := s.Command("echo $$ >" + devtest.JobCgroup(t, 512) + "/cgroup.procs\n" +
			"KUBERNETES_SERVICE_HOST=unused FAKE_VISIBLE_DEVICES=2 exec runnerd pod --config pod.yaml --token-file token --devices 1 --drain " + drain)
		pod.Stderr = &s.Log
		if err := pod.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = pod.Process.Signal(syscall.SIGTERM), pod.Wait() })
		s.Await("skerry sh true")
		return pod
	}
	exits := func(pod *exec.Cmd) {
		if err := pod.Wait(); err != nil {
			t.Fatalf("%v\n%s", err, s.Log.String())
		}
	}

	pod := start("0s")
	if got := s.Run("skerry npu devices | grep -o 'fake[0-9]'"); got != "fake2" {
		t.Errorf("the runner offers %s", got)
	}
	cut := s.Run(`skerry sh --background --json 'echo kept >file; echo written; sleep 3600' | grep -o 'ex_[0-9a-z]*' | head -1`)
	s.Await("skerry exec logs " + cut + " | grep written")
	_ = pod.Process.Signal(syscall.SIGTERM)
	exits(pod)

	pod = start("10m")
	devtest.WantTexts(t, s.Run("skerry exec status --json "+cut), `"state":"cancelled"`, `"owner":"cluster"`, `"cause":"drain"`)
	devtest.WantTexts(t, s.Run("skerry file cat file"), "kept")
	instance := s.Run("skerry instance start")
	_ = pod.Process.Signal(syscall.SIGTERM)
	s.Await("skerry runner list | grep 'its pod is ending'")
	s.Refused("skerry sh true", "is draining")
	s.Run("skerry sh --instance " + instance + " true; skerry instance stop " + instance)
	exits(pod)
}
