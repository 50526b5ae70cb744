package containers

import (
	"strings"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// explainHostNetwork rewords a refusal about the host's network with Docker's options. It returns other errors unchanged.
func explainHostNetwork(spec *skerryv1.InstanceSpec, err error) error {
	p := problem.Of(err)
	aboutHost := p.GetField() == "spec.hostNetwork"
	aboutPolicy := p.GetField() == "spec.network" && p.GetReason() == problem.Unsupported
	switch {
	case aboutHost && spec.Join != "":
		return protocol.Unsupported("joining a container with --network host", "give both --network host; containers on a runner's network share its localhost")
	case aboutHost:
		return invalid("%s", strings.Replace(protocol.Message(err), p.Field, "--network host", 1))
	case aboutPolicy && spec.HostNetwork:
		return invalid("--network host: the listener's policy %s is not a host policy of your token; leave the option out, or start skerry docker with a host policy or without --network", spec.Network)
	case aboutPolicy && strings.Contains(err.Error(), "hostNetwork"):
		return invalid("the listener's policy gives the host's network; run the container with --network host or --network none, or start skerry docker with another --network")
	}
	return err
}
