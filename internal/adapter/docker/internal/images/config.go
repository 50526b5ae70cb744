package images

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/adapter/imagebuild"
	"skerry.internal/internal/api/instancerecord"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Config returns a copy of an image's configuration in Docker's form. Its maps are not nil.
func Config(c *skerryv1.ImageConfig) *container.Config {
	c = proto.CloneOf(cmp.Or(c, &skerryv1.ImageConfig{}))
	out := &container.Config{Env: c.Env, User: c.User, WorkingDir: c.Workdir, Entrypoint: c.Entrypoint, Cmd: c.Cmd, Shell: c.Shell, OnBuild: c.OnBuild,
		StopSignal: c.StopSignal, Labels: map[string]string{}, Volumes: map[string]struct{}{}, ExposedPorts: portSet(c.ExposedPorts)}
	maps.Copy(out.Labels, c.Labels)
	for _, volume := range c.Volumes {
		out.Volumes[volume] = struct{}{}
	}
	if h := c.HealthCheck; h != nil {
		duration := func(ms uint32) time.Duration { return time.Duration(ms) * time.Millisecond }
		out.Healthcheck = &container.HealthConfig{Test: h.Test, Interval: duration(h.IntervalMs), Timeout: duration(h.TimeoutMs),
			StartPeriod: duration(h.StartPeriodMs), StartInterval: duration(h.StartIntervalMs), Retries: int(h.Retries)}
	}
	return out
}

// portSet expands ranges, up to as many ports as the protocols have. Like Docker, it skips a malformed entry.
func portSet(list []string) network.PortSet {
	set, left := network.PortSet{}, 3<<16
	for _, text := range list {
		if ports, err := network.ParsePortRange(text); err == nil && left > 0 {
			for port := range ports.All() {
				set[port] = struct{}{}
				left--
			}
		}
	}
	return set
}

// merged applies each configuration on top of those before it.
func merged(configs ...*container.Config) *skerryv1.ImageConfig {
	out := &skerryv1.ImageConfig{Labels: map[string]string{}}
	for _, c := range configs {
		out.User, out.Workdir, out.StopSignal = cmp.Or(c.User, out.User), cmp.Or(c.WorkingDir, out.Workdir), cmp.Or(c.StopSignal, out.StopSignal)
		out.Env = imagebuild.WithVariables(out.Env, c.Env)
		out.OnBuild = c.OnBuild
		out.Volumes = slices.AppendSeq(out.Volumes, maps.Keys(c.Volumes))
		maps.Copy(out.Labels, c.Labels)
		for port := range c.ExposedPorts {
			out.ExposedPorts = append(out.ExposedPorts, port.String())
		}
		if len(c.Entrypoint)+len(c.Cmd) > 0 {
			out.Cmd = c.Cmd
		}
		if c.Entrypoint != nil {
			out.Entrypoint = c.Entrypoint
		}
		if c.Shell != nil {
			out.Shell = c.Shell
		}
		if h, ms := c.Healthcheck, instancerecord.Milliseconds; h != nil {
			out.HealthCheck = &skerryv1.HealthCheck{Test: h.Test, IntervalMs: ms(h.Interval), TimeoutMs: ms(h.Timeout),
				StartPeriodMs: ms(h.StartPeriod), StartIntervalMs: ms(h.StartInterval), Retries: uint32(max(h.Retries, 0))}
		}
	}
	return out
}
