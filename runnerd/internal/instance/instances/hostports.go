package instances

import (
	"context"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/linux/outage"
	"skerry.internal/internal/linux/sandboxnet"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/instance/hostports"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// ClaimHostPorts waits for a start, so that it can return the addresses.
func ClaimHostPorts(ctx context.Context, x *Instance, q *skerryv1.ClaimHostPortsRequest) (addresses []string, _ error) {
	if len(q.HostPorts) > 0 {
		if err := checkHostPorts(x.m, x.Record(), "hostPorts", q.Loopback); err != nil {
			return nil, err
		}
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

// checkHostPorts returns an error if an instance cannot have any.
func checkHostPorts(m *Manager, r *instancestate.Record, field string, loopback bool) error {
	switch why := m.cfg.Launcher.ProxyOnly(); {
	case r.Status.Spec.Join != "":
		return problem.Invalid(field, "forward them to "+r.Status.Spec.Join, "the instance has the network of the instance that it joins")
	case r.Launch.HostNetwork:
		return problem.Invalid(field, "start an instance without the host's network", "the instance has its runner's network, where every user could reach them")
	case why != "" && (!loopback || r.Status.NetworkFallback != ""):
		e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "use another runner, or ask the operator", "runner %q cannot open host ports: %s", r.Status.Runner, why)
		e.Field = field
		return e
	}
	return nil
}

// checkSpecPorts is for a new instance.
func checkSpecPorts(m *Manager, r *instancestate.Record) error {
	const field = "spec.hostPorts"
	ports := r.Status.Spec.HostPorts
	if err := hostports.CheckPorts(field, ports); err != nil || len(ports) == 0 {
		return err
	}
	return checkHostPorts(m, r, field, false)
}

// withHostName adds the line of /etc/hosts that a spec's host ports need, unless the spec has its own.
func withHostName(lines []string, spec *skerryv1.InstanceSpec) []string {
	if len(spec.HostPorts) == 0 || slices.ContainsFunc(lines, func(line string) bool { return strings.HasSuffix(line, "\t"+sandboxnet.HostName) }) {
		return lines
	}
	return append(lines, sandboxnet.HostLine)
}

// openHostPorts precedes the run's first command.
func (r *Run) openHostPorts(adopted bool) {
	x, record := r.Instance, r.Instance.Record()
	run := hostports.Run{ID: x.id, Agent: x.agent, Supervisor: r.sandbox.HostPorts(), Adopted: adopted}
	if record.Is(skerryv1.InstanceStarting) && !record.Main.FilesOnly {
		run.Ports = record.Status.Spec.HostPorts
	}
	log := outage.DaemonLog(record.Launch.Instance.Dir)
	run.Fail = func(cause, detail string, since time.Time) {
		log.Record(cause, detail, since)
		x.Note(instancestate.Fault{Cause: cause, Detail: detail})
	}
	x.m.HostPorts.Begin(run)
}
