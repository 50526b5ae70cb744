package networks

import (
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/internal/testkit/suitetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestI7AnInstanceOnTheHostsNetwork(t *testing.T) {
	t.Parallel()
	s := hardenedSite{Machines: devtest.NewMachines(t, "network: {policies: {fabric: {host: true, public: true}}}", "--fake-npus", "1")}
	s.Load("box", imagetest.Bash(t))
	spec := &skerryv1.InstanceSpec{Image: "box", HostNetwork: true}
	x, plain := s.Start(spec), s.Start(&skerryv1.InstanceSpec{HostNetwork: true})
	keepsOffAbstractSockets(t, plain)
	own := suitetest.FreeAddress(t)
	x.Prints("busybox httpd -p "+own, "")
	s.D.Eventually("its own port is forwarded", func() bool { return s.forward(t, x.ID, own) == "" })
	if host, other := s.forward(t, x.ID, devtest.ServePage(t, "127.0.0.1:0")), s.forward(t, plain.ID, own); host != problem.PortClosed || other != problem.PortClosed {
		t.Errorf("the host's port: %q; another instance's: %q", host, other)
	}
	spec.Group = "g"
	devtest.Refuse(t, s.API().StartInstance, &skerryv1.StartInstanceRequest{Spec: spec}, problem.InvalidArgument, "group")
}
