package docker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/adapter/docker/internal/containers"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/volumes"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ErrKept means that containers stay, because they have files that the client lacks.
var ErrKept = errors.New("bind mounts were not copied back")

// erase deletes the listener's instances, also those of builds, its anonymous volumes, and then its files.
// It leaves the containers whose files were not copied back.
func (s *state) erase(ctx context.Context, api *client.Client) error {
	kept, err := containers.Kept(filepath.Join(s.dir, "containers"))
	if err != nil {
		return err
	}
	err = s.deleteInstances(ctx, api, kept)
	if len(kept) > 0 {
		return s.keep(kept)
	}
	if err != nil {
		return err
	}
	cluster := &protocol.Cluster{API: api, Labels: s.labels(), Events: &protocol.Events{}}
	if err := volumes.New(cluster, s.volumeDir(), nil).DiscardAnonymous(ctx); err != nil {
		return err
	}
	containers.Revoke(filepath.Join(s.dir, "containers"))
	s.close() // NFS and Windows keep a file that is open
	return errors.Join(os.RemoveAll(filepath.Dir(s.socketPath())), os.RemoveAll(s.dir))
}

func (s *state) deleteInstances(ctx context.Context, api *client.Client, kept map[string]string) error {
	for req := (&skerryv1.ListInstancesRequest{Labels: s.labels()}); ; {
		page, err := protocol.Call(ctx, api.Instances.ListInstances, req)
		if err != nil {
			return err
		}
		for _, in := range page.Instances {
			if kept[in.Spec.GetLabels()["docker.id"]] != "" {
				continue
			}
			_, err := protocol.Call(ctx, api.Instances.DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: in.Id})
			if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
				return err
			}
		}
		if req.PageToken = page.NextPageToken; req.PageToken == "" {
			return nil
		}
	}
}

// keep gives a temporary listener a name, so that another can continue it. It always returns ErrKept.
func (s *state) keep(kept map[string]string) error {
	name := strings.Replace(filepath.Base(s.dir), temporaryPrefix, "kept-", 1)
	if dir := filepath.Join(filepath.Dir(s.dir), name); dir != s.dir {
		if err := os.Rename(s.dir, dir); err != nil {
			return fmt.Errorf("%w: %w; your next listener on this host says how to get them", ErrKept, err)
		}
		s.dir = dir
	}
	return fmt.Errorf("%w, so these containers are kept: %s. To try again: skerry docker --name %s -- true. In place of true, docker cp gets their files, and docker rm -f discards them",
		ErrKept, strings.Join(slices.Sorted(maps.Values(kept)), ", "), name)
}
