package docker

import (
	"testing"

	"skerry.internal/e2e/internal/dockertest"
)

func TestDockerClientsEndAWaitingStartOnlyWithAFatalSignal(t *testing.T) {
	t.Parallel()
	s := dockertest.New(t, "instances: {max: 1, reserve_percent: 0}", nil)
	s.Shell("docker run -d --name holder $IMAGE sleep 1000")
	run := func(name string) (wait func() error) {
		client := s.Command(t.Context(), "docker", "run", "--name", name, "-d", s.Shell("echo $IMAGE"), "sleep", "1000")
		if err := client.Start(); err != nil {
			t.Fatal(err)
		}
		s.Machines.D.Eventually("the start waits", func() bool { return waitingStarts(t, s) == 1 })
		return client.Wait
	}

	wait := run("kept")
	s.Shell("for signal in CHLD CONT URG WINCH; do fails docker kill -s $signal kept; done; docker rm -f holder")
	if err := wait(); err != nil {
		t.Fatalf("a start that got only harmless signals: %v", err)
	}

	wait = run("interrupted")
	s.Shell("docker kill -s INT interrupted || true") // the container never ran
	if wait() == nil {
		t.Error("the start continued after SIGINT")
	}
}
