package instancestate

import (
	"cmp"

	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Connect replaces the network policy and the group. An instance that joins another gets it after that one.
type Connect struct {
	To *skerryv1.InstanceNetwork
	// Place is the zero value without a group, and for a stored instance.
	Place Place
	// ProxyOnly is as in Start.
	ProxyOnly string
}

// Place is an instance's in a group.
type Place struct {
	Group  string
	Member sandboxnet.Member
	// Names are the host name and the aliases.
	Hostname string
	Names    []string
}

func (e Connect) apply(t *transition) error {
	if t.Deleting {
		return t.NotRunning()
	}
	s, joined := t.Status, t.Status.Spec.Join != ""
	s.Spec.Network, s.Spec.Group = e.To.Policy, e.To.Group
	if !joined {
		s.Spec.Aliases = e.To.Aliases
	}
	t.do(Save)
	if t.Stored() {
		return nil
	}
	t.HadProxy = t.Live() && (t.HadProxy || t.HasPolicy())
	t.Launch.Network = e.To.Policy
	t.move(e.Place)
	if !t.Live() || joined {
		return nil
	}
	t.Launch.Relinked, s.ProxyOnly = true, ""
	t.chooseRouter(e.ProxyOnly)
	t.do(Relink)
	return nil
}

func (t *transition) chooseRouter(proxyOnly string) {
	if t.HasPolicy() {
		t.Status.ProxyOnly = proxyOnly
	}
	// A member of a group fails to start without a router.
	t.Launch.Direct = t.Status.Spec.Group != "" || t.HasPolicy() && proxyOnly == ""
}

func (t *transition) move(to Place) {
	in, box := *t.Launch.Instance, *t.Launch.Instance.Sandbox
	t.LastNumber = cmp.Or(box.Member.Number, t.LastNumber)
	box.Member, box.Names, box.Hostname = to.Member, to.Names, cmp.Or(box.Hostname, to.Hostname)
	in.Sandbox, t.Launch.Instance = &box, &in
	t.Group, t.Status.Address = to.Group, ""
	if to.Group != "" {
		t.Status.Address = sandboxnet.Address(to.Member.Number).String()
	}
}

// CheckConnect returns an error if a caller cannot change the instance's network.
func (r *Record) CheckConnect(to *skerryv1.InstanceNetwork) error {
	const field = "network"
	switch spec := r.Status.Spec; {
	case r.Deleting, r.Is(skerryv1.InstanceStarting), r.Is(skerryv1.InstanceFailed):
		return r.NotRunning()
	case spec.Join != "":
		return problem.Invalid(field, "change the network of "+spec.Join, "the instance has the network of the instance that it joins")
	case spec.HostNetwork, r.Launch.HostNetwork:
		return problem.Invalid(field, "start another instance", "the instance has the host's network, which cannot be changed")
	case spec.Image == "":
		return problem.Invalid(field, "start another instance", "the instance has no image, so its files for DNS are read-only")
	case len(spec.Scratch) > 0 && to.Group != spec.Group:
		return problem.Invalid(field+".group", "keep the group, or start another instance", "the instance mounts scratch volumes of its group")
	}
	return nil
}
