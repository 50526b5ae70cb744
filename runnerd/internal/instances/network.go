package instances

import (
	"cmp"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (x *Instance) hasPolicy() bool {
	return x.Launch.Network != "" && x.Launch.Network != skerryv1.NetworkNone
}

// chooseNetwork decides whether the next sandbox gets a router. A member of a group fails to start
// without one. The caller holds the Manager's lock.
func (x *Instance) chooseNetwork() {
	x.status.ProxyOnly = ""
	if x.hasPolicy() {
		x.status.ProxyOnly = x.m.cfg.Launcher.ProxyOnly()
	}
	x.Launch.Direct = x.status.Spec.Group != "" || x.hasPolicy() && x.status.ProxyOnly == ""
}

// proxyOnly also covers an instance that an older daemon started. The caller holds the Manager's lock.
func (x *Instance) proxyOnly() string {
	if x.run != nil && x.hasPolicy() && !x.Launch.Direct {
		return cmp.Or(x.status.ProxyOnly, "an older version of Skerry started the instance; stop and resume it")
	}
	return x.status.ProxyOnly
}
