package launch

import (
	"context"
	"path"
	"path/filepath"

	"skerry.internal/internal/linux/lease"
	"skerry.internal/runnerd/internal/leases"
	"skerry.internal/sandbox"
)

func leaseDir(r *request) string { return filepath.Join(filepath.Dir(r.Instance.Dir), "lease") }

// leaseSocketHook serves skerry-lease in an instance that may use it.
func leaseSocketHook(server *leases.Server) hook {
	if server == nil {
		return hook{}
	}
	open := func(r *request) error {
		if !r.Instance.Sandbox.Leases {
			return nil
		}
		return server.Open(r.id, leaseDir(r))
	}
	return hook{prepare: func(_ context.Context, r *request) error { return open(r) }, resume: open, release: server.Release}
}

// leaseFilesHook gives such an instance's sandboxes the program and the socket.
func leaseFilesHook() hook {
	return hook{apply: func(r *request, p *sandbox.Policy) error {
		if !r.Instance.Sandbox.Leases {
			return nil
		}
		p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: leaseDir(r), Target: lease.Dir})
		p.Paths = extendPath(p.Paths, path.Join(lease.Dir, lease.BinDir))
		if r.Devices == nil {
			return nil
		}
		held, err := leases.HeldFile(leaseDir(r), r.Devices.Count)
		p.ReadOnly = append(p.ReadOnly, sandbox.Bind{Source: held, Target: path.Join(lease.Dir, lease.HeldFile)})
		return err
	}}
}
