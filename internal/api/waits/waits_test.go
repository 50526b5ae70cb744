package waits

import (
	"slices"
	"testing"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestEachWaitIsListedOnce(t *testing.T) {
	at := func(second int64) *timestamppb.Timestamp { return &timestamppb.Timestamp{Seconds: second} }
	executions := []*skerryv1.Execution{
		{Id: "rank", State: skerryv1.StateQueued, RankOf: &skerryv1.RankOf{Gang: "gang", Rank: 1}},
		{Id: "gang", State: skerryv1.StateQueued, Times: &skerryv1.Times{Accepted: at(4)}},
		{Id: "main", State: skerryv1.StateQueued, Times: &skerryv1.Times{Accepted: at(1)}},
		{Id: "running", State: skerryv1.StateRunning},
	}
	starts := []*skerryv1.WaitingStart{{Kind: "instance", Count: 3, Since: at(2)}}
	instances := []*skerryv1.Instance{
		{Id: "service", State: skerryv1.InstanceStarting, MainExecution: "main"},
		{Id: "holder", State: skerryv1.InstanceStarting, Created: at(3)},
		{Id: "idle", State: skerryv1.InstanceRunning},
	}
	var got []string
	for _, w := range List(executions, starts, instances) {
		got = append(got, w.Kind+" "+w.ID)
	}
	if want := []string{"command main", "instance ", "instance holder", "command gang"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
