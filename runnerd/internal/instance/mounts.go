package instance

import (
	"context"
	"time"

	"skerry.internal/internal/linux/ondemand"
	"skerry.internal/runnerd/environments"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/image/imagestore"
	"skerry.internal/runnerd/internal/instance/instances"
)

// mounts implements live.Mounts.
type mounts struct {
	images    *imagestore.Store
	prefixes  *environments.Prefixes
	instances *instances.Manager
	// stored is false if the images of commands are containerd's.
	stored bool
}

func (m mounts) Keep(x *live.Execution) {
	if m.stored && x.Launch.Image != "" {
		m.images.Guard.Keep(x.Agent, x.Launch.Image, x.ID)
	}
}

func (m mounts) Lost(ctx context.Context, x *live.Execution, since time.Time) string {
	switch l := &x.Launch; {
	case l.Instance != nil:
		return instances.MarkLostFiles(ctx, m.instances, l.Instance.ID).Detail
	case m.images.Guard.FlatLost(x.ID):
		return live.ImageLost
	case m.images.Guard.FlatWrong(x.ID):
		return live.ImageWrong
	case l.Environment != "" && m.prefixes.Lost(ctx, l.Environment, since):
		return live.EnvironmentLost
	}
	return ""
}

func (m mounts) Unmarked(x *live.Execution) bool {
	in, err := m.instances.Find(x.Agent, x.Plan.RunsIn)
	return err == nil && in.Record().Live() && in.Record().Run.Fault == ""
}

func (m mounts) Reads(x *live.Execution, from, to time.Time) ondemand.Report {
	if in := x.Launch.Instance; in != nil {
		return instances.ImageReads(m.instances, in.ID, from, to)
	}
	if h := x.Process.Handle(); h != nil && x.Launch.Image != "" {
		return ondemand.Examine(h.Dir(), from, to)
	}
	return ondemand.Report{}
}
