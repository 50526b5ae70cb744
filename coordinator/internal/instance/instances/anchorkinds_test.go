package instances

import (
	"strings"
	"testing"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestARunnerThatIsDownKeepsItsNamedVolumes(t *testing.T) {
	long := strings.Repeat("v", maxAnchorName)
	held := volumeTally(volumesOf(&skerryv1.InstanceReport{Agents: []*skerryv1.AgentInstances{
		{Agent: "ann", NamedVolumes: []string{"v", long}}, {Agent: "bob", NamedVolumes: strings.Split("abcdefghijk", "")},
	}})).with(nil)
	for key, want := range map[agentKey]bool{{"ann", "v"}: true, {"ann", long}: true, {"ann", "a"}: false, {"bob", "k"}: true, {"cat", "v"}: false} {
		if got := (volumeKind{}).mayBeOn(held, 100*downDoubt, key); got != want {
			t.Errorf("%v: got %v", key, got)
		}
	}
}
