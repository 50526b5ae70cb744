package runnerd

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"skerry.internal/config"
	"skerry.internal/runnerd/internal/image/images"
	"skerry.internal/sandbox"
	"skerry.internal/sandbox/containerd"
)

func (s Sandbox) validateImages() error {
	for i, name := range s.Images {
		if _, err := images.FullName(name); err != nil {
			return &config.FieldError{Field: fmt.Sprintf("sandbox.images[%d]", i), Problem: fmt.Sprintf("%q is not an image name: %v", name, err),
				Remedy: "use HOST/NAME:TAG or HOST/NAME@DIGEST"}
		}
	}
	return nil
}

// allowedImages is empty if the runner uses bubblewrap.
func (s Sandbox) allowedImages(host *sandbox.Host) *images.Allowlist {
	var names []string
	if host.Backend() == sandbox.Containerd {
		names = append(slices.Clone(s.Images), s.Containerd.Image)
	}
	from := containerd.Registries{HostsDir: cmp.Or(s.Containerd.HostsDir, "/etc/containerd/certs.d"), AuthFile: s.Containerd.AuthFile}
	return images.New(names, func(ctx context.Context, name string) error { return host.PullImage(ctx, name, from) })
}
