package replication

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/proto/ids"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
)

func TestADeletedEnvironmentStaysRecordedWhileABranchMayHaveIt(t *testing.T) {
	migrated := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	made := func(kind ids.Kind, days int) string { return ids.New(kind, 1, migrated.AddDate(0, 0, days)).String() }
	old, live := made(ids.Environment, -1), made(ids.Environment, 200)
	var later []string
	for day := range 100 {
		later = append(later, made(ids.Environment, 100-day))
	}
	ws := &raftlogv1.Workspace{EnvironmentIds: append([]string{old, live, made(ids.Revision, -1)}, later...), Handover: "now", Restore: &raftlogv1.Replica{Visit: true}}
	today := timestamppb.New(migrated.AddDate(1, 0, 0))
	visits := []*raftlogv1.Branch{{Id: "now", Created: today}, {Id: "before", Copy: true, Created: today}}

	if got := deletedEnvironments(ws, visits, []string{live}); !slices.Equal(got, later[:recentDeletions]) {
		t.Errorf("after visits only: %v", got)
	}
	all := append(slices.Clone(visits), &raftlogv1.Branch{Id: "home", Created: timestamppb.New(migrated)})
	if got := deletedEnvironments(ws, all, []string{live}); !slices.Equal(got, append(later[:recentDeletions:recentDeletions], old)) {
		t.Errorf("with a former home: %v", got)
	}
}
