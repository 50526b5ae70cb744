package containers

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/docker/go-units"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/api/types/storage"

	"skerry.internal/internal/adapter/docker/internal/images"
	"skerry.internal/internal/adapter/docker/internal/protocol"
)

func inspect(b *box, w http.ResponseWriter, req *http.Request) error {
	r := b.get()
	r.HostConfig.LogConfig.Config = merged(r.HostConfig.LogConfig.Config, nil) // clients expect an object
	argv, restarting := r.argv(), r.Status == container.StateRestarting
	response := container.InspectResponse{ID: r.ID, Name: "/" + r.Name, Created: stamp(r.Created), Path: argv[0], Args: argv[1:],
		Image: r.ImageID, RestartCount: r.Restarts, Driver: "skerry", Platform: "linux", Config: &r.Config, HostConfig: &r.HostConfig, Mounts: r.Mounts,
		NetworkSettings: &container.NetworkSettings{SandboxID: r.Instance, Ports: merged(r.Ports, nil), Networks: endpoints(r)},
		State: &container.State{Status: r.Status, Running: r.live() || restarting, Paused: r.Status == container.StatePaused, Restarting: restarting,
			OOMKilled: r.OOMKilled, ExitCode: r.ExitCode, Error: r.Error, StartedAt: stamp(r.Started), FinishedAt: stamp(r.Finished), Health: r.Health}}
	if r.Architecture != "" && !protocol.Before(req, 48) {
		response.ImageManifestDescriptor = images.Descriptor(r.ImageID, r.Architecture)
	}
	all := response.NetworkSettings.Networks
	for name, e := range all {
		if protocol.Before(req, 45) && hasNames(name) {
			e.Aliases = distinct(append(e.Aliases, r.ID[:shortID], r.Config.Hostname))
		}
	}
	out := protocol.Extended{Object: response}
	if protocol.Before(req, 52) {
		out.Fields = olderFields(cmp.Or(all[network.NetworkBridge], &network.EndpointSettings{}))
	}
	return protocol.JSON(w, http.StatusOK, out)
}

// olderFields are those that API 1.52 removed. They describe only the default network.
func olderFields(bridge *network.EndpointSettings) protocol.Fields {
	settings := protocol.Fields{"EndpointID": bridge.EndpointID, "Gateway": bridge.Gateway, "IPAddress": bridge.IPAddress, "IPPrefixLen": bridge.IPPrefixLen,
		"MacAddress": "", "Bridge": "", "HairpinMode": false, "SecondaryIPAddresses": nil, "SecondaryIPv6Addresses": nil,
		"IPv6Gateway": "", "GlobalIPv6Address": "", "GlobalIPv6PrefixLen": 0, "LinkLocalIPv6Address": "", "LinkLocalIPv6PrefixLen": 0}
	return protocol.Fields{"NetworkSettings": settings, "Config": protocol.Fields{"OnBuild": nil}, "GraphDriver": storage.DriverData{Name: "skerry"}}
}

func stamp(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

func summary(r *record) container.Summary {
	s := container.Summary{ID: r.ID, Names: []string{"/" + r.Name}, Image: r.Config.Image, ImageID: r.ImageID, Command: commandText(r.argv()),
		Created: r.Created.Unix(), Labels: r.Config.Labels, State: r.Status, Status: statusText(r), Mounts: r.Mounts, Ports: []container.PortSummary{},
		NetworkSettings: &container.NetworkSettingsSummary{Networks: endpoints(r)}, Health: &container.HealthSummary{Status: container.NoHealthcheck}}
	s.HostConfig.NetworkMode = string(r.HostConfig.NetworkMode)
	if r.Health != nil {
		s.Health = &container.HealthSummary{Status: r.Health.Status, FailingStreak: r.Health.FailingStreak}
	}
	for port, bindings := range r.Ports {
		if len(bindings) == 0 {
			bindings = []network.PortBinding{{}}
		}
		for _, binding := range bindings {
			public, _ := hostPorts(binding) // openPorts has written it
			s.Ports = append(s.Ports, container.PortSummary{IP: binding.HostIP, PrivatePort: port.Num(), PublicPort: public.Start(), Type: string(port.Proto())})
		}
	}
	return s
}

func commandText(argv []string) string {
	for i, arg := range argv {
		if i > 0 && strings.Contains(arg, " ") {
			argv[i] = "'" + arg + "'"
		}
	}
	return strings.Join(argv, " ")
}

func statusText(r *record) string {
	up, ago := "Up "+units.HumanDuration(time.Since(r.Started)), fmt.Sprintf(" (%d) %s ago", r.ExitCode, units.HumanDuration(time.Since(r.Finished)))
	switch {
	case r.Status == container.StateCreated:
		return "Created"
	case r.Status == container.StateExited:
		return "Exited" + ago
	case r.Status == container.StateRestarting:
		return "Restarting" + ago
	case r.Status == container.StatePaused:
		return up + " (Paused)"
	case r.Health == nil:
		return up
	case r.Health.Status == container.Starting:
		return up + " (health: starting)"
	}
	return up + " (" + string(r.Health.Status) + ")"
}
