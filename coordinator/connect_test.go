package coordinator

import (
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAnInstanceEntersOnlyAGroupOnItsRunner(t *testing.T) {
	virtual(t, func(t *testing.T) {
		k := start(t)
		old := instanceRunner("old", 10)
		old.APILevel = 6
		k.run(old)
		k.run(instanceRunner("a", 10))
		k.run(instanceRunner("b", 10))
		ann := k.instancesAs(k.token("agent", "ann"))
		ann.wantOn("a", memberOf("g", "a"))
		enter := func(runner, group string) error {
			id := ann.wantOn(runner, memberOf("", runner)).GetId()
			_, err := ann.UpdateInstance(t.Context(), connect.NewRequest(&skerryv1.UpdateInstanceRequest{InstanceId: id, Network: &skerryv1.InstanceNetwork{Group: group}}))
			return err
		}
		if err := enter("a", "g"); err != nil {
			t.Error(err)
		}
		wantProblem(t, enter("b", "g"), problem.NoRunner, `members on runner "a"`)
		wantProblem(t, enter("old", ""), problem.Unsupported, `runner "old" is too old`)
	})
}
