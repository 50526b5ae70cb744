package sandbox

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/runtime-spec/specs-go"

	"skerry.internal/sandbox/containerd"
)

var errNoImages = &PolicyError{Field: "Image", Problem: "images need the containerd backend"}

// PullImage makes an image ready for Policy.Image, downloading it if necessary.
func (h *Host) PullImage(ctx context.Context, name string, from containerd.Registries) error {
	b, ok := h.backend.(*containerd.Backend)
	if !ok {
		return errNoImages
	}
	return b.Pull(ctx, name, from)
}

// ImageDigest identifies the content of the default image, or of one after PullImage. It returns "" for any other.
func (h *Host) ImageDigest(name string) string {
	if b, ok := h.backend.(*containerd.Backend); ok {
		return b.ImageDigest(name)
	}
	return ""
}

// Image returns the image that a policy runs in, or "" for the host's system.
func (h *Host) Image(p Policy) string {
	if p.Root != nil {
		return cmp.Or(p.Image, "image")
	}
	if h.config.Backend != Containerd {
		return ""
	}
	return cmp.Or(p.Image, h.config.Containerd.Image)
}

// backendSpec is Policy.Spec with the additions that only containerd understands.
func (h *Host) backendSpec(p Policy) (*specs.Spec, error) {
	b, ok := h.backend.(*containerd.Backend)
	if p.Root != nil {
		return p.rootSpec()
	}
	if !ok {
		if p.Image != "" {
			return nil, errNoImages
		}
		return p.Spec()
	}
	p.Env = p.envWithImage(b.ImageEnv(h.Image(p)))
	doc, err := p.Spec()
	if err != nil {
		return nil, err
	}
	var groups []string
	for _, gid := range slices.Concat(p.DeviceGroups, p.Groups) {
		groups = append(groups, strconv.Itoa(gid))
	}
	doc.Annotations = map[string]string{containerd.ImageAnnotation: p.Image, containerd.GroupsAnnotation: strings.Join(groups, " ")}
	if !p.ownsNetwork() {
		doc.Annotations[containerd.NetworkAnnotation] = containerd.HostNetwork
	}
	return doc, nil
}

// envWithImage returns Env on top of an image's variables. It drops those that
// contradict the sandbox's proxy or CA, or the fixed user of a read-only image.
func (p Policy) envWithImage(pairs []string) map[string]string {
	reserved := slices.Collect(maps.Keys(p.proxyEnvironment()))
	reserved = slices.AppendSeq(reserved, maps.Keys(p.trustEnvironment()))
	if !p.writableRoot() {
		reserved = append(reserved, "HOME", "USER", "LOGNAME", "TMPDIR")
	}
	env := map[string]string{}
	for _, pair := range pairs {
		if name, value, ok := strings.Cut(pair, "="); ok && name != "" && !slices.Contains(reserved, name) {
			env[name] = value
		}
	}
	if path, ok := env["PATH"]; ok && p.EnvPrefix != "" {
		env["PATH"] = EnvDir + "/bin:" + path
	}
	maps.Copy(env, p.Env)
	return env
}
