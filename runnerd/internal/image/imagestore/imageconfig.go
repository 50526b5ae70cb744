package imagestore

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"

	ocispec "github.com/opencontainers/image-spec/specs-go/v1"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// configDocument is an image's configuration.
type configDocument struct {
	ocispec.Image
	Config imageConfig `json:"config"`
}

// imageConfig adds the fields that only Docker has.
type imageConfig struct {
	ocispec.ImageConfig
	Shell       stringList    `json:",omitempty"`
	OnBuild     stringList    `json:",omitempty"`
	Healthcheck *healthConfig `json:",omitempty"`
}

type stringList []string

// UnmarshalJSON also accepts one string, as Docker does. It ignores other values, because
// a store may have images that were admitted without a look at the field.
func (l *stringList) UnmarshalJSON(data []byte) error {
	var list []string
	var one string
	if json.Unmarshal(data, &list) == nil {
		*l = list
	} else if json.Unmarshal(data, &one) == nil {
		*l = stringList{one}
	}
	return nil
}

func configOf(c imageConfig) *skerryv1.ImageConfig {
	return &skerryv1.ImageConfig{Env: c.Env, User: c.User, Workdir: c.WorkingDir, Entrypoint: c.Entrypoint, Cmd: c.Cmd, Labels: c.Labels, Shell: c.Shell, OnBuild: c.OnBuild,
		StopSignal: c.StopSignal, HealthCheck: c.Healthcheck.message(),
		ExposedPorts: slices.Sorted(maps.Keys(c.ExposedPorts)), Volumes: slices.Sorted(maps.Keys(c.Volumes))}
}

// setConfig replaces the fields that the API has, unless from is nil.
func setConfig(c *imageConfig, from *skerryv1.ImageConfig) {
	if from != nil {
		c.Env, c.User, c.WorkingDir, c.Entrypoint, c.Cmd, c.Labels = from.Env, from.User, from.Workdir, from.Entrypoint, from.Cmd, from.Labels
		c.Shell, c.OnBuild = from.Shell, from.OnBuild
		c.StopSignal, c.Healthcheck = from.StopSignal, healthConfigOf(from.HealthCheck)
		c.ExposedPorts, c.Volumes = setOf(from.ExposedPorts), setOf(from.Volumes)
	}
}

func setOf(list []string) map[string]struct{} {
	set := map[string]struct{}{}
	for _, item := range list {
		set[item] = struct{}{}
	}
	return set
}

func checkConfig(c *skerryv1.ImageConfig) error {
	const perItem = 16
	size := len(c.GetStopSignal())
	for _, text := range slices.Concat(c.GetEnv(), c.GetEntrypoint(), c.GetCmd(), c.GetShell(), c.GetOnBuild(), c.GetHealthCheck().GetTest(), []string{c.GetUser(), c.GetWorkdir()}) {
		if size += len(text) + perItem; strings.ContainsRune(text, 0) {
			return invalid("its configuration contains a NUL character")
		}
	}
	for key, value := range c.GetLabels() {
		size += len(key) + len(value) + perItem
	}
	if size > maxConfigBytes {
		return invalid("its variables, command and labels are larger than 256 KiB")
	}
	return nil
}
