package containers

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/docker/internal/hostmounts"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// spec describes a container's instance.
func (t *Table) spec(r *record) (*skerryv1.InstanceSpec, error) {
	c, h := r.Config, r.HostConfig
	argv, env := runnable(r.argv(), r.Env)
	s := &skerryv1.InstanceSpec{Image: r.ImageID, Labels: t.labels(r),
		TimeoutS: uint32(t.cfg.Lease.Seconds()), OnTimeout: t.cfg.OnTimeout, Env: env, User: c.User, Workdir: path.Join("/", c.WorkingDir),
		Cpus: cpusOf(&h), Memory: size(h.Memory), Shm: size(h.ShmSize), Mounts: r.Mounted, HealthCheck: healthCheck(c.Healthcheck),
		Main: &skerryv1.MainProcess{Entrypoint: argv, StopSignal: c.StopSignal, StopTimeoutS: stopTimeout(c.StopTimeout),
			Interactive: interactive(c.Tty, c.OpenStdin, &h.ConsoleSize, r.Env), WaitForReader: r.attached > 0}}
	addProfile(s, &h)
	if r.firstHostPath() != "" {
		s.BindGrant = hostmounts.GrantOf(r.ID).String()
	}
	r.addChipsTo(s)
	if h.IpcMode.IsHost() { // Docker ignores --shm-size then
		s.Shm, s.LargeShm = "", true
	}
	for _, entry := range h.ExtraHosts {
		if name, address := splitHost(entry); address.IsValid() {
			s.Hosts = append(s.Hosts, name+"="+address.String())
		}
	}
	return s, t.addNetwork(s, r)
}

// labels leaves out those of the container that a listener would take for its own.
func (t *Table) labels(r *record) map[string]string {
	own := merged(t.cfg.InstanceLabels(), map[string]string{"docker.id": r.ID, "docker.name": r.Name, ending.LabelName: r.Name})
	own = instanceio.FitLabels(own, map[string]string{ending.LabelImage: r.Config.Image})
	theirs := maps.Clone(r.Config.Labels)
	maps.DeleteFunc(theirs, func(key, _ string) bool {
		prefix, _, _ := strings.Cut(key, ".")
		return prefix == "skerry" || prefix == "e2b"
	})
	return instanceio.FitLabels(own, theirs)
}

func (t *Table) addNetwork(s *skerryv1.InstanceSpec, r *record) (err error) {
	if mode := r.HostConfig.NetworkMode; mode.IsContainer() {
		b, err := t.find(mode.ConnectedContainer())
		if err != nil {
			return err
		}
		target := b.get()
		if !target.live() {
			return fmt.Errorf("cannot join its network: %w", target.notRunning())
		}
		s.Join = target.Instance
		return nil
	}
	s.Hostname = r.Config.Hostname
	if r.onHost() {
		s.HostNetwork, s.Network = true, t.cfg.Network // the runner refuses one that is not a host policy
		return nil
	}
	if reachesHost(t, r) {
		s.HostPorts = t.cfg.Host.Ports()
	}
	s.Group, s.Network, err = t.placeOf(r)
	if s.Group != "" {
		s.Aliases = r.aliases()
	}
	return err
}

// placeGroup sends a group's first member where the others can run too. Compose creates them all before it starts one.
func (t *Table) placeGroup(ctx context.Context, req *skerryv1.StartInstanceRequest) error {
	if req.Spec.Group == "" {
		return nil
	}
	var members []*record
	for _, b := range t.where(everyRecord) {
		r := b.get()
		if group, _, _ := t.placeOf(r); group != req.Spec.Group {
			continue
		}
		if r.Instance != "" {
			return nil
		}
		members = append(members, r)
	}
	for _, r := range members {
		req.Npu = max(req.Npu, r.Chips)
	}
	if !slices.ContainsFunc(members, func(r *record) bool { return len(r.Mounted) > 0 }) {
		return nil
	}
	list, err := protocol.Call(ctx, t.cfg.API.NamedVolumes.ListNamedVolumes, &skerryv1.ListNamedVolumesRequest{})
	for _, v := range list.GetVolumes() {
		if !slices.ContainsFunc(members, func(r *record) bool { return r.mounts(v.Name) }) {
			continue
		}
		found, err := protocol.Call(ctx, t.cfg.API.Runners.ListRunners, &skerryv1.ListRunnersRequest{Runner: v.Runner})
		for _, runner := range found.GetRunners() {
			if req.Runner == "" || req.Runner == runner.Pool { // otherwise the volume's container reports the conflict
				req.Runner = runner.Name
			}
		}
		return err
	}
	return err
}

func size(bytes int64) string {
	if bytes <= 0 {
		return ""
	}
	return fmt.Sprint((bytes+1023)/1024, "K")
}

// stopTimeout takes a negative one, which has no limit, for the runner's longest.
func stopTimeout(seconds *int) *uint32 {
	if seconds == nil {
		return nil
	}
	return new(uint32(min(uint64(*seconds), math.MaxInt32)))
}

func healthCheck(c *container.HealthConfig) *skerryv1.HealthCheck {
	if c == nil {
		return nil
	}
	ms := instancerecord.Milliseconds
	return &skerryv1.HealthCheck{Test: c.Test, IntervalMs: ms(c.Interval), TimeoutMs: ms(c.Timeout), StartPeriodMs: ms(c.StartPeriod),
		StartIntervalMs: ms(c.StartInterval), Retries: uint32(max(c.Retries, 0))}
}

// maxWindow is the API's limit for rows and columns.
const maxWindow = 1000

func interactive(terminal, stdin bool, window *[2]uint, env map[string]string) *skerryv1.Interactive {
	window = cmp.Or(window, &[2]uint{})
	switch {
	case terminal:
		return &skerryv1.Interactive{Terminal: &skerryv1.TerminalOptions{Rows: uint32(min(window[0], maxWindow)), Cols: uint32(min(window[1], maxWindow)), Term: env["TERM"]}}
	case stdin:
		return &skerryv1.Interactive{Stdin: true}
	}
	return nil
}
