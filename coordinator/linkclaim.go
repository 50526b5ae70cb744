package coordinator

import (
	"cmp"
	"context"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// claimWait is how long a new link waits for the previous one to respond or end.
const claimWait = 1500 * time.Millisecond

// claim reserves a runner's name for one link. A daemon closes its link before it
// dials again, so a previous link that still responds belongs to another daemon.
// One that is silent keeps the name until its pings time out: it may only be slow.
func (s *linkSet) claim(ctx context.Context, name string) (release func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	if first := s.open(name); first != nil {
		if _, err := first.control.CountLive(ctx, connect.NewRequest(&skerryv1.CountLiveRequest{})); err == nil {
			return nil, problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "stop that daemon first, or give this one its own name and an empty data_dir",
				"runner %q is already connected from %s: %s", name, first.remote, cmp.Or(first.instance, "an older runnerd"))
		}
	}
	if release, err = s.names.lock(ctx, name); err != nil {
		return nil, problem.New(connect.CodeUnavailable, problem.RunnerInUse, "dial again", "the previous link of runner %q has not ended yet", name).Retry()
	}
	return release, nil
}
