package containerd

import (
	"context"
	"fmt"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/remotes"
	"github.com/containerd/containerd/v2/core/remotes/docker"
	hosts "github.com/containerd/containerd/v2/core/remotes/docker/config"
	"github.com/containerd/errdefs"
	"oras.land/oras-go/v2/registry/remote/credentials"
)

// Registries configures access to image registries. Both fields are optional.
type Registries struct {
	// HostsDir has mirrors and certificates, in the layout of containerd's certs.d.
	HostsDir string
	// AuthFile has credentials, in the format of Docker's config.json.
	AuthFile string
}

// Pull makes an image ready for sandboxes. It contacts the registry only if the
// namespace has no image of that name.
func (b *Backend) Pull(ctx context.Context, name string, from Registries) error {
	ctx = b.within(ctx)
	_, err := b.client.GetImage(ctx, name)
	if errdefs.IsNotFound(err) {
		_, err = b.client.Pull(ctx, name, client.WithResolver(from.resolver(ctx)))
	}
	if err != nil {
		return unavailable(err)
	}
	_, err = b.load(ctx, name)
	return err
}

func (r Registries) resolver(ctx context.Context) remotes.Resolver {
	var options hosts.HostOptions
	if r.HostsDir != "" {
		options.HostDir = hosts.HostDirFromRoot(r.HostsDir)
	}
	if r.AuthFile != "" {
		options.Credentials = func(host string) (string, string, error) { return r.login(ctx, host) }
	}
	return docker.NewResolver(docker.ResolverOptions{Hosts: hosts.ConfigureHosts(ctx, options)})
}

// login reads the file on every call, so rotated credentials need no restart.
func (r Registries) login(ctx context.Context, host string) (user, secret string, err error) {
	store, err := credentials.NewFileStore(r.AuthFile)
	if err != nil {
		return "", "", fmt.Errorf("read registry credentials: %w", err)
	}
	c, err := store.Get(ctx, credentials.ServerAddressFromHostname(host))
	if c.RefreshToken != "" {
		return "", c.RefreshToken, err
	}
	return c.Username, c.Password, err
}
