package imagestore

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/distribution/reference"

	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/base/retry"
	"skerry.internal/proto/problem"
)

const (
	// roundDoublings limits the pause between two rounds to 8 seconds.
	roundDoublings = 5
	// doubtfulShare divides Settings.RetryFor if a failure is more likely the site's set-up than an outage.
	doubtfulShare = 20
)

// outageError is the cause of a source's failure that may pass.
type outageError struct {
	retryAfter time.Duration
	// absent: no connection was made. unroutable: the name or the network is unknown.
	absent, unroutable bool
}

func (*outageError) Error() string { return "the source may recover" }

// outages is what pulls know of the registries. The zero value is ready.
type outages struct {
	// reached has the sources that have served this daemon.
	reached sync.Map
	// waiting has a pullWait for each job that waits.
	waiting sync.Map
}

type pullWait struct{ reference, why string }

// WaitingFor returns why a pull of an image waits for its registry, or "".
func (s *Store) WaitingFor(text string) string {
	r, err := parseRef(text, "")
	if err != nil || r.named == nil {
		return ""
	}
	for _, value := range s.outages.waiting.Range {
		if w := value.(pullWait); w.reference == r.named.String() {
			return w.why
		}
	}
	return ""
}

// eachSource tries the mirrors and then the registry. It repeats that round while one of them may recover,
// so that a source that is down does not delay the next.
func (j *job) eachSource(ctx context.Context, r ref, try func(*repository) error) error {
	waiting := &j.store.outages.waiting
	defer waiting.Delete(j)
	first := cmp.Or(j.limits.firstPause, defaultFirstPause)
	delays := retry.Backoff{First: first, Max: first << roundDoublings}
	var since time.Time
	for failures := 1; ; failures++ {
		result := j.round(ctx, r, try)
		if result.progressed || failures == 1 {
			since, failures = time.Now(), 1
		}
		left := result.patience - time.Since(since)
		if left <= result.retryAfter {
			return result.err
		}
		why := result.outage.Message
		if failures == 1 {
			j.store.log.WarnContext(ctx, "image pull waits for its registry", "image", r.text, "err", why)
		}
		waiting.Store(j, pullWait{r.named.String(), "retrying, because " + why})
		if !pause.For(ctx, max(min(delays.Delay(failures), left), result.retryAfter)) {
			return ctx.Err()
		}
	}
}

// round is the result of one attempt at each source.
type round struct {
	// err is the last failure that is more than an unreachable host, because a site with mirrors often cannot reach the registry.
	err error
	// outage is the failure that is worth waiting for, for the time patience.
	outage               *problem.Error
	patience, retryAfter time.Duration
	progressed           bool
}

func (j *job) round(ctx context.Context, r ref, try func(*repository) error) (result round) {
	host, known := reference.Domain(r.named), &j.store.outages
	for _, source := range append(slices.Clone(j.limits.Registries[host].Mirrors), host) {
		repo, err := openRepository(j.limits, source, r.named)
		if err == nil {
			repo.progress = sync.OnceFunc(func() {
				result.progressed = true
				known.waiting.Delete(j)
			})
			err = try(repo)
			repo.transport.CloseIdleConnections()
			if repo.served.Load() {
				known.reached.Store(source, true)
			}
		}
		if err == nil || ctx.Err() != nil || problem.Of(err).GetReason() == problem.LimitExceeded {
			return round{err: err}
		}
		if source != host {
			j.store.log.InfoContext(ctx, "image pull from a mirror failed", "image", r.text, "mirror", source, "err", err)
		}
		if isBadContent(err) { // its bytes were discarded
			result.progressed = false
		}
		_, reached := known.reached.Load(source)
		result.add(err, source == host, reached, j.limits.RetryFor)
		j.bytes.Store(0)
	}
	return result
}

// add takes the failure of a mirror, or finally that of the registry itself.
func (r *round) add(err error, registry, reached bool, patience time.Duration) {
	typed, _ := errors.AsType[*problem.Error](err)
	cause, passing := errors.AsType[*outageError](err)
	if !passing {
		if registry && problem.Of(err).GetReason() != problem.UpstreamFailed { // no mirror knows better
			*r = round{}
		}
		if r.err == nil || r.patience < max(patience, 1) && !problem.Of(err).GetRetryable() {
			r.err = err
		}
		return
	}
	if !reached && (cause.unroutable || cause.absent && r.err != nil) {
		patience /= doubtfulShare
		r.err = cmp.Or(r.err, err)
	} else {
		r.err = err
	}
	if patience > r.patience || patience == r.patience && cause.retryAfter <= r.retryAfter {
		r.outage, r.patience, r.retryAfter = typed, patience, cause.retryAfter
	}
}
