package docker

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/dockertest"
	"skerry.internal/internal/testkit/suitetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestDockerClientsFinishProjectsWhoseDatabasesHaveEveryPlace(t *testing.T) {
	t.Parallel()
	places := suitetest.Size(3, 8)
	s := dockertest.New(t, fmt.Sprintf("instances: {max: %d, reserve_percent: 0}", places), nil)
	devtest.WriteFile(t, filepath.Join(s.Dir, "compose.yaml"), `services:
  db: {image: $IMAGE, command: sleep 1000}
  app: {image: $IMAGE, command: sleep 1000, depends_on: [db]}
`)
	s.Expect(fmt.Sprintf(`projects=$(seq -f p%%g %d)
		for p in $projects; do docker compose -p $p up -d db; done
		for p in $projects; do { docker compose -p $p up -d && docker compose -p $p down -t 0 && echo $p >>finished; } & done
		wait; echo finished $(wc -l <finished).`, places), fmt.Sprintf("finished %d.", places))
}

func TestDockerClientsAndTheCLIStartOldestFirst(t *testing.T) {
	t.Parallel()
	starts := suitetest.Size(7, 25)
	s := dockertest.New(t, "instances: {max: 2, reserve_percent: 0}", nil)
	api := s.Machines.API()
	var want, got []string
	for n := range starts {
		want = append(want, fmt.Sprint(n))
		script := fmt.Sprintf("skerry instance start --image $IMAGE --env N=%d -- sleep 1000", n)
		if n%2 == 0 {
			script = fmt.Sprintf("docker run -d -e N=%d $IMAGE sleep 1000", n)
		}
		client := s.Command(t.Context(), "sh", "-c", "exec "+script)
		if err := client.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = client.Wait() })
		s.Machines.D.Eventually("the cluster has start "+want[n], func() bool {
			if n < 2 {
				return len(devtest.Succeed(t, api.ListInstances, &skerryv1.ListInstancesRequest{State: skerryv1.InstanceRunning}).Instances) == n+1
			}
			return waitingStarts(t, s) == n-1
		})
	}
	s.Expect("skerry status | tr -s ' '", " 1 1 place - capacity: ", "on runner local (instances.max)")
	for _, mistake := range []string{"--workdir relative", "--network nope", "--image nope", "--memory 9999G"} {
		if said := s.Shell("fails skerry instance start " + mistake); strings.Contains(said, "capacity") {
			t.Errorf("%s: %s", mistake, said)
		}
	}
	for len(got) < starts {
		var oldest *skerryv1.Instance
		s.Machines.D.Eventually("the next start", func() bool {
			all := devtest.Succeed(t, api.ListInstances, &skerryv1.ListInstancesRequest{}).Instances
			if len(all) > len(got) {
				oldest = all[len(all)-1-len(got)]
			}
			return oldest.GetState() == skerryv1.InstanceRunning
		})
		got = append(got, oldest.Spec.Env["N"])
		devtest.Succeed(t, api.StopInstance, &skerryv1.StopInstanceRequest{InstanceId: oldest.Id, TimeoutS: new(uint32(0))})
	}
	if !slices.Equal(got, want) {
		t.Errorf("they began in the order %q", got)
	}
}

func waitingStarts(t *testing.T, s dockertest.Site) (count int) {
	t.Helper()
	var status struct {
		Work struct{ Waiting []struct{ Count int } }
	}
	if err := json.Unmarshal([]byte(s.Shell("skerry status --json")), &status); err != nil {
		t.Fatal(err)
	}
	for _, item := range status.Work.Waiting {
		count += item.Count
	}
	return count
}
