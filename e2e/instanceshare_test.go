package e2e

import (
	"testing"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI10CommandsInInstancesTakeNoSlots(t *testing.T) {
	t.Parallel()
	m := newMachines(t, "slots: 2")
	c, paused, x := m.client(), m.start(nil), m.start(nil)
	for _, in := range []machine{paused, paused, x, x} {
		id := c.start(t, "echo up; sleep 1000", in.options()).Id
		m.d.eventually("the server runs", func() bool { return c.log(t, id, "") != "" })
	}
	succeed(t, m.api().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: paused.id})
	for range 2 { // also after the daemon has found them again
		x.prints("echo short", "short\n")
		m.client().prints(t, nil, "echo plain", "plain\n")
		m.d.stop()
		m.d.start()
	}
}

func TestI10AnAgentCannotTakeAllInstances(t *testing.T) {
	t.Parallel()
	d := newMachines(t, "instances: {max: 4}").d
	ann, bob := d.machinesOf(t, "ann"), d.machinesOf(t, "bob")
	stopped := ann.start(nil)
	succeed(t, ann.api().StopInstance, &skerryv1.StopInstanceRequest{InstanceId: stopped.id})
	for range 3 {
		ann.start(nil)
	}
	refuse(t, ann.api().StartInstance, &skerryv1.StartInstanceRequest{}, problem.LimitExceeded, "instances.reserve_percent")
	refuse(t, ann.api().ResumeInstance, &skerryv1.ResumeInstanceRequest{InstanceId: stopped.id}, problem.LimitExceeded, "instances.reserve_percent")
	bob.start(nil).prints("echo share", "share\n")
	refuse(t, bob.api().StartInstance, &skerryv1.StartInstanceRequest{}, problem.LimitExceeded, "4 instances on this runner (instances.max)")
}
