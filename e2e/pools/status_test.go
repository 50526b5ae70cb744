package pools

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// workOf returns a sorted line for each item of skerry status.
func workOf(t *testing.T, s *devtest.PoolSite, token string) (lines []string) {
	t.Helper()
	var status struct {
		Work struct {
			Running, Waiting []struct{ Agent, Kind, WaitingFor string }
		}
	}
	if out, err := s.Operate("status", "--json", "--token", token); err != nil || json.Unmarshal([]byte(out), &status) != nil {
		t.Fatalf("skerry status: %v\n%s", err, out)
	}
	for _, item := range slices.Concat(status.Work.Running, status.Work.Waiting) {
		lines = append(lines, strings.TrimSpace(fmt.Sprintln(item.Agent, item.Kind, item.WaitingFor)))
	}
	return slices.Sorted(slices.Values(lines))
}

func TestStatusShowsOnlyOwnWork(t *testing.T) {
	t.Parallel()
	s := devtest.NewPoolSite(t, poolOf("cpu"))
	ann, bob, pilot := memberOf(t, s, "ann", "bio"), memberOf(t, s, "bob", "bio"), s.Create("cpu")
	command := ann.Client().Start(t, "sleep 600", devtest.Background())
	const why = " a pilot of pool cpu: job 7 is PENDING (Priority)"
	start := &skerryv1.StartInstanceRequest{IdempotencyKey: "one", WaitMs: devtest.Millis(0)}
	for token, want := range map[string][]string{ann.Token: {"ann command" + why}, bob.Token: {"bob instance" + why}, s.Ready.Token: {"ann command" + why, "bob instance" + why}} {
		s.Eventually(fmt.Sprint(want), func() bool {
			s.Update(&skerryv1.UpdatePoolRequest{Spec: poolOf("cpu"), Jobs: map[string]*skerryv1.PilotJob{pilot.Pilot.Name: {Id: "7", State: "PENDING", Reason: "Priority"}}})
			devtest.Refuse(t, bob.API().StartInstance, start, problem.WaitingForPilot, "")
			got := workOf(t, s, token)
			if len(got) > len(want) {
				t.Fatalf("got %q, want %q", got, want)
			}
			return slices.Equal(got, want)
		})
	}
	text, _ := s.Operate("status", "--token", ann.Token)
	devtest.WantInOrder(t, "the table", text, "WAITS FOR", command.Id, "a pilot of pool cpu")
	devtest.Refuse(t, rpc.NewInstancePlacementServiceClient(ann.HTTP()).ListWaitingStarts, &skerryv1.ListWaitingStartsRequest{Everybody: true}, problem.PermissionDenied, "admin")

	s.Join(pilot.Pilot.Name, pilot.JoinToken, "")
	s.Eventually("the start", func() bool { return devtest.CallErr(bob.API().StartInstance, start) == nil })
	bob.Adopt(devtest.Succeed(t, bob.API().StartInstance, start).Instance.Id)
	for token, want := range map[string][]string{ann.Token: {"ann command"}, bob.Token: {"bob instance"}, s.Ready.Token: {"ann command", "bob instance"}} {
		s.Eventually(fmt.Sprint(want), func() bool { return slices.Equal(workOf(t, s, token), want) })
	}
	devtest.Succeed(t, ann.Client().Executions.CancelExecution, &skerryv1.CancelExecutionRequest{ExecutionId: command.Id, WaitMs: devtest.Millis(30 * time.Second)})
}
