package containers

import (
	"cmp"
	"net/netip"
	"reflect"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/docker/internal/networks"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/vendors"
)

// applied are the fields of HostConfig that take effect, or that are checked by themselves. Any other
// that is set gets a warning, also one that a later version of the API adds.
var applied = strings.Fields(`Binds Mounts ContainerIDFile LogConfig NetworkMode PortBindings PublishAllPorts RestartPolicy AutoRemove ConsoleSize
	Annotations CapAdd CapDrop GroupAdd ReadonlyRootfs ExtraHosts CgroupnsMode IpcMode ShmSize Init Isolation VolumeDriver VolumesFrom Tmpfs
	Resources Memory MemorySwap MemorySwappiness NanoCPUs CPUPeriod CPUQuota CPUShares Ulimits DeviceRequests Devices Privileged PidsLimit SecurityOpt`)

// harmless are the other fields that affect only speed, or the host's own bookkeeping.
var harmless = strings.Fields(`LogConfig Cgroup CgroupParent OomScoreAdj MemoryReservation MemorySwap MemorySwappiness CpusetMems
	CPURealtimePeriod CPURealtimeRuntime CPUCount CPUPercent IOMaximumIOps IOMaximumBandwidth
	BlkioWeight BlkioWeightDevice BlkioDeviceReadBps BlkioDeviceWriteBps BlkioDeviceReadIOps BlkioDeviceWriteIOps`)

const (
	orIgnorePrivileged = "or start skerry docker with --ignore-privileged to run without the privilege"
	notPrivileged      = "Skerry does not apply --privileged: processes have Docker's default capabilities, and only the chips that the container asks for"
)

// checkOptions refuses what would need the host, and warns of what has no effect.
func (d *draft) checkOptions() error {
	h := &d.HostConfig
	const separate = "leave it out, because containers share only a network with the host or with each other"
	for _, option := range []struct {
		set          bool
		name, remedy string
	}{
		{h.Privileged && !d.t.cfg.IgnorePrivileged, "--privileged", "leave it out, " + orIgnorePrivileged},
		{h.PidMode != "", "--pid " + string(h.PidMode), separate},
		{h.IpcMode.IsContainer(), "--ipc " + string(h.IpcMode), "use --shm-size for more shared memory"},
		{h.UTSMode.IsHost(), "--uts host", separate},
		{h.UsernsMode.IsHost(), "--userns host", separate},
		{h.CgroupnsMode.IsHost(), "--cgroupns host", separate},
		{len(h.Links) > 0, "--link", "put the containers on a network from docker network create"},
	} {
		if option.set {
			return protocol.Unsupported(option.name, option.remedy)
		}
	}
	if err := container.ValidateRestartPolicy(h.RestartPolicy); err != nil {
		return invalid("%.300v", err)
	}
	if h.AutoRemove && !h.RestartPolicy.IsNone() {
		return invalid("AutoRemove conflicts with a restart policy; leave one out")
	}
	if _, err := vendors.Parse(h, nil, nil); err != nil { // before the client pulls the image
		return err
	}
	if err := d.checkProfile(); err != nil {
		return err
	}
	if err := d.checkSecurityOptions(); err != nil {
		return err
	}
	for _, name := range d.unapplied() {
		report := d.warn
		if d.isHarmless(name) {
			report = d.logOnly
		}
		report("Skerry does not apply the option %s", name)
	}
	if h.Privileged {
		d.warn(notPrivileged)
	}
	d.checkProxy()
	h.LogConfig.Type = cmp.Or(h.LogConfig.Type, "json-file") // the Python SDK reads the logs of no other
	return cmp.Or(d.checkHosts(), d.checkPorts())
}

func (d *draft) unapplied() (names []string) {
	h := d.HostConfig
	for _, field := range reflect.VisibleFields(reflect.TypeOf(h)) {
		value := reflect.Indirect(reflect.ValueOf(h).FieldByIndex(field.Index))
		empty := !value.IsValid() || value.IsZero() || (value.Kind() == reflect.Slice || value.Kind() == reflect.Map) && value.Len() == 0
		if field.Name == "Runtime" && vendors.IsRuntime(h.Runtime) {
			continue
		}
		if !empty && !slices.Contains(applied, field.Name) {
			names = append(names, field.Name)
		}
	}
	for name, set := range map[string]bool{
		"Domainname": d.Config.Domainname != "", "LogConfig": len(h.LogConfig.Config) > 0 || !slices.Contains([]string{"", "json-file", "local"}, h.LogConfig.Type),
		"MemorySwap": h.MemorySwap != 0 && h.MemorySwap != h.Memory, "MemorySwappiness": h.MemorySwappiness != nil && *h.MemorySwappiness > 0,
	} {
		if set {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// isHarmless reports whether a container has the same result without an option.
func (d *draft) isHarmless(name string) bool {
	h := &d.HostConfig
	if name == "Runtime" {
		return h.Runtime == "runc" || h.Runtime == "io.containerd.runc.v2"
	}
	return slices.Contains(harmless, name)
}

// checkProxy also notices the proxies of a configuration other than the listener's copy. A value can have a password.
func (d *draft) checkProxy() {
	for name, value := range variables(d.Config.Env) {
		if value != "" && slices.Contains([]string{"http_proxy", "https_proxy", "all_proxy"}, strings.ToLower(name)) {
			d.logOnly("A container's variable %s replaces the proxy of the network policy; leave it out unless the container can reach that host", name)
		}
	}
}

func (d *draft) checkHosts() error {
	for _, entry := range d.HostConfig.ExtraHosts {
		switch name, address := splitHost(entry); {
		case address == networks.Host && d.t.cfg.Host == nil:
			d.warn("%.64s has no open port; start skerry docker with --host-port PORT", name)
		case !address.IsValid():
			return invalid("ExtraHosts: %.200q has no IP address; use NAME:ADDRESS", entry)
		}
	}
	return nil
}

func splitHost(entry string) (name string, address netip.Addr) {
	name, text, _ := strings.Cut(strings.Replace(entry, "=", ":", 1), ":")
	if text == hostGateway {
		return name, networks.Host
	}
	address, _ = netip.ParseAddr(strings.Trim(text, "[]")) // the caller checks it
	return name, address
}
