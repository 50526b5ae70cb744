package replication

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestLongHeadsStayOutOfTheState(t *testing.T) {
	long := strings.Repeat("z", 1<<20)
	head := raftHead(&skerryv1.Workspace{Id: long, State: long, Detail: long, Head: &skerryv1.Snapshot{Digest: long, Commit: long, Parent: long}})
	if n := proto.Size(head); n > 4096 {
		t.Errorf("a head of %d bytes", n)
	}
}
