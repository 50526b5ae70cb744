package state

import (
	"testing"

	"google.golang.org/protobuf/proto"

	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestProjectsOfAPoolNeedUpgradedCoordinators(t *testing.T) {
	for want, projects := range map[uint32][]string{6: nil, 9: {"bio"}} {
		spec, _ := proto.Marshal(&skerryv1.PoolSpec{Projects: projects}) // a valid message
		if got := CommandVersion(&raftlogv1.Command{Op: &raftlogv1.Command_PutPool{PutPool: &raftlogv1.Pool{Name: "p", Spec: spec}}}); got != want {
			t.Errorf("the projects %q need version %d, want %d", projects, got, want)
		}
	}
}
