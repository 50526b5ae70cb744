package links

import (
	"cmp"
	"context"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/state"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// claimWait is how long a new link waits for the previous one to respond or end.
const claimWait = 1500 * time.Millisecond

// Claim reserves a runner's name for one link. A daemon closes its link before it
// dials again, so a previous link that still responds belongs to another daemon.
// One that is silent keeps the name until its pings time out: it may only be slow.
func (s *Set) Claim(ctx context.Context, name string) (release func(), err error) {
	ctx, cancel := context.WithTimeout(ctx, claimWait)
	defer cancel()
	if first := s.Open(name); first != nil {
		if _, err := first.Control.CountLive(ctx, connect.NewRequest(&skerryv1.CountLiveRequest{})); err == nil {
			return nil, problem.New(connect.CodeAlreadyExists, problem.AlreadyExists, "stop that daemon first, or give this one its own name and an empty data_dir",
				"runner %q is already connected from %s: %s", name, first.Remote, cmp.Or(first.Instance, "an older runnerd"))
		}
	}
	if release, err = s.names.Lock(ctx, name); err != nil {
		return nil, problem.New(connect.CodeUnavailable, problem.RunnerInUse, "dial again", "the previous link of runner %q has not ended yet", name).Retry()
	}
	return release, nil
}

// CoordinatorEndpoints are those of all coordinators that runners may dial; none where each
// is reached at the address that it was told.
func CoordinatorEndpoints(view state.Reader) (out []string) {
	for _, m := range view.Members() {
		if m.GetEndpoint() != "" {
			out = append(out, m.GetEndpoint())
		}
	}
	return out
}
