package instances

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/hostports"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// ClaimHostPorts waits for a start, so that it can return the addresses.
func ClaimHostPorts(ctx context.Context, x *Instance, q *skerryv1.ClaimHostPortsRequest) (addresses []string, _ error) {
	status := x.Record().Status
	if err := checkHostPorts(x.m, status.Spec, "hostPorts", q.HostPorts, q.Loopback && status.NetworkFallback == ""); err != nil {
		return nil, err
	}
	if _, err := x.Await(ctx, StartWait); err != nil {
		return nil, err
	}
	addresses, err := x.m.HostPorts.Claim(x.id, hostports.Client{Agent: x.agent, ID: q.ClientId}, q.HostPorts, q.Loopback)
	if x.removed.Load() {
		x.m.HostPorts.Forget(x.id)
	}
	return addresses, err
}

// checkHostPorts returns an error if an instance cannot have these. On its own loopback interface, they need no link.
func checkHostPorts(m *Manager, spec *skerryv1.InstanceSpec, field string, ports []uint32, loopback bool) error {
	if err := hostports.CheckPorts(field, ports); err != nil || len(ports) == 0 {
		return err
	}
	switch why := m.cfg.Launcher.ProxyOnly(); {
	case spec.Join != "":
		return problem.Invalid(field, "forward them to "+spec.Join, "the instance has the network of the instance that it joins")
	case spec.HostNetwork:
		return problem.Invalid(field, "start an instance without the host's network", "the instance has its runner's network, where every user could reach them")
	case why != "" && !loopback:
		e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner, or ask the operator", "this runner cannot open host ports: %s", why)
		e.Field = field
		return e
	}
	return nil
}

// openHostPorts precedes the run's first command.
func (r *Run) openHostPorts(adopted bool) {
	x, record := r.Instance, r.Instance.Record()
	run := hostports.Run{ID: x.id, Agent: x.agent, Family: record.Launch.Resources.Family, Supervisor: r.sandbox.HostPorts(), Adopted: adopted}
	if record.Is(skerryv1.InstanceStarting) && !record.Main.FilesOnly {
		run.Ports = record.Status.Spec.HostPorts
	}
	log := outage.DaemonLog(record.Launch.Instance.Dir)
	run.Fail = func(cause, detail string, since time.Time) {
		log.Record(cause, detail, since)
		x.Note(instancestate.Fault{Cause: cause, Detail: detail})
	}
	run.BrokeIdle = log.RecordIdle
	x.m.HostPorts.Begin(run)
}
