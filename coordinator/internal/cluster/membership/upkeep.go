package membership

import (
	"context"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/enroll"
	pki "skerry.internal/proto/identity"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	refreshTimeout = 5 * time.Second
)

// KeepAuthority is a leader's task: it renews the leader's own certificate, takes
// a rotation on once all have followed, and ends links of members that may not
// have one any more.
func (a *Authority) KeepAuthority(ctx context.Context) {
	for {
		changed := a.Store.ChangedIn(state.Fleet)
		if err := a.RenewOwn(ctx); err != nil && ctx.Err() == nil {
			a.Logger.WarnContext(ctx, "own certificate not renewed", "error", err)
		}
		if err := a.nextStep(ctx, false); err != nil && ctx.Err() == nil {
			a.Logger.WarnContext(ctx, "rotation of the authority", "error", err)
		}
		a.Links.CutDenied(a.Store.Read(), a.Store.Now())
		a.refreshRunners(ctx)
		a.tellRunners(ctx)
		if !task.WaitChange(ctx, changed) {
			return
		}
	}
}

// refreshRunners asks linked runners that do not know of the authority's last
// change for their next certificate.
func (a *Authority) refreshRunners(ctx context.Context) {
	view := a.Store.Read()
	generation := view.Authority().GetGeneration()
	var asked sync.WaitGroup
	defer asked.Wait()
	n := 0
	for _, l := range a.Links.All() {
		if l.Peer.Name == "" || view.Holder(l.Peer.Role, l.Peer.Name).GetGeneration() >= generation {
			continue
		}
		if n++; n > links.MaxConcurrent {
			return // the others with the change that these make
		}
		asked.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
			defer cancel()
			if _, err := l.Control.RefreshCertificate(ctx, connect.NewRequest(&skerryv1.RefreshCertificateRequest{})); err != nil {
				a.Logger.InfoContext(ctx, "runner not told of the new authority", "runner", l.Name, "error", err)
			}
		})
	}
}

// tellRunners tells linked runners where the coordinators are now, so that they
// find the cluster though all that they know are replaced while a link lasts.
func (a *Authority) tellRunners(ctx context.Context) {
	endpoints := links.CoordinatorEndpoints(a.Store.Read())
	var told sync.WaitGroup
	defer told.Wait()
	n := 0
	for _, l := range a.Links.All() {
		known := l.Coordinators.Load()
		if known == nil || slices.Equal(*known, endpoints) || len(endpoints) == 0 {
			continue
		}
		if n++; n > links.MaxConcurrent {
			return // the others at the next look
		}
		told.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, refreshTimeout)
			defer cancel()
			_, err := l.Control.TellCoordinators(ctx, connect.NewRequest(&skerryv1.TellCoordinatorsRequest{Endpoints: endpoints}))
			switch {
			case err == nil, connect.CodeOf(err) == connect.CodeUnimplemented: // an older runner learns it from its next link
				l.Coordinators.Store(&endpoints)
			default:
				a.Logger.InfoContext(ctx, "runner not told of the coordinators", "runner", l.Name, "error", err)
			}
		})
	}
}

// wakeOnRotation tells the keeper of a follower's certificate of changes of the
// authority, of which the replicated state tells it.
func (a *Authority) wakeOnRotation(ctx context.Context, wake chan<- struct{}) {
	for {
		changed := a.Store.ChangedIn(state.Fleet)
		if holder := a.Store.Read().Holder(pki.RoleCoordinator, a.Name); holder != nil && a.renewalDue(a.Store.Now()) {
			select {
			case wake <- struct{}{}:
			default:
			}
		}
		if !task.WaitChange(ctx, changed) {
			return
		}
	}
}

// KeepIdentity renews the certificate of a member of a cluster; the leader also
// does so by itself.
func (a *Authority) KeepIdentity(ctx context.Context, endpoints func() []string) {
	wake := make(chan struct{}, 1)
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { a.wakeOnRotation(ctx, wake) })
	enroll.Keep(ctx, a.Identity, enroll.Config{Endpoints: endpoints, Name: a.Name, Hosts: a.Hosts, Logger: a.Logger, Dial: a.Dial}, wake)
}
