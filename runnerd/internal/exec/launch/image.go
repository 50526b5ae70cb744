package launch

import (
	"context"
	"log/slog"

	"github.com/containerd/errdefs"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/execution"
	"skerry.internal/runnerd/internal/image/images"
	"skerry.internal/sandbox"
)

// imageHook pulls the requested image. It logs the cause of a failure instead of
// returning it to the agent, because it can contain host paths and signed URLs.
func imageHook(allowed *images.Allowlist, log *slog.Logger) hook {
	return hook{
		acquire: func(ctx context.Context, record *skerryv1.Execution, l execution.Launch) error {
			if l.Image == "" {
				return nil
			}
			err := allowed.Pull(ctx, record.GetId(), l.Image)
			if err == nil || ctx.Err() != nil {
				return err
			}
			log.Error("image pull failed", "execution", record.GetId(), "image", l.Image, "err", err)
			if errdefs.IsNotFound(err) {
				return refuse("the registry has no image %s for this platform; ask the operator to check sandbox.images", l.Image)
			}
			return refuse("the image %s could not be pulled; try again, or ask the operator to check the runner's log", l.Image)
		},
		waitingFor: allowed.WaitingFor,
		apply: func(r *request, p *sandbox.Policy) error {
			p.Image = r.Image
			return nil
		},
	}
}
