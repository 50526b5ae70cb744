package volumes

import (
	"context"
	"maps"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/volume"

	"skerry.internal/internal/adapter/docker/internal/protocol"
	"skerry.internal/internal/adapter/docker/internal/records"
)

// owned is the record of a volume. Owner has the labels of the listener that made it for a container.
type owned struct {
	volume.Volume
	Owner map[string]string `json:",omitempty"`
}

func withRandomName(q volume.CreateRequest) volume.CreateRequest {
	labels := map[string]string{anonymousLabel: ""}
	maps.Copy(labels, q.Labels)
	q.Name, q.Labels = protocol.NewID(), labels
	return q
}

// CreateAnonymous creates a container's volume that has no name of its own.
func (v *Volumes) CreateAnonymous(q volume.CreateRequest) (volume.Volume, error) {
	created, err := v.Ensure(withRandomName(q))
	if err != nil {
		return created, err
	}
	return created, records.Dir[owned](v.dir).Put(created.Name, owned{created, v.cluster.Labels})
}

// DiscardAnonymous deletes those that CreateAnonymous has made for the listener, unless an instance mounts them.
func (v *Volumes) DiscardAnonymous(ctx context.Context) error {
	all, err := records.Dir[owned](v.dir).All()
	for _, one := range all {
		if one.Owner == nil || !maps.Equal(one.Owner, v.cluster.Labels) {
			continue
		}
		if err := v.Discard(ctx, one.Name); err != nil && connect.CodeOf(err) != connect.CodeFailedPrecondition {
			return err
		}
	}
	return err
}
