package imagestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/problem"
)

const (
	// concurrentLayers is how many layers of one image are fetched and unpacked concurrently.
	concurrentLayers = 4
	// admitEvery is how many bytes are written between checks of the free space. They can be 2,048 files.
	admitEvery = 1 << 20
)

// job is one operation that adds data for an agent.
type job struct {
	store  *Store
	agent  string
	holder string
	limits Settings
	// bytes counts toward limits.MaxBytes.
	bytes atomic.Int64
	// pace, if set, takes the place of the check of the free space.
	pace func(context.Context) error
}

func (s *Store) newJob(agent, holder string) *job {
	return &job{store: s, agent: agent, holder: holder, limits: s.cfg.Settings()}
}

// awaitTurn reserves one unit of the family's budget. most and what describe that budget in a refusal.
func awaitTurn(ctx context.Context, budget *decodelimit.Budget, field string, most int, what string) (*decodelimit.Reservation, error) {
	turn, err := budget.Reserve(ctx, decodelimit.Caller(ctx), 1)
	if errors.Is(err, decodelimit.ErrBusy) {
		limit := fmt.Sprintf("%d %s in flight for one family on a runner", most, what)
		return nil, problem.Limit(field, limit, "retry after others have finished").Retry()
	}
	return turn, err
}

// working runs f as a job whose blobs and trees are kept until it returns.
func (s *Store) working(ctx context.Context, agent string, f func(*job) error) error {
	if err := s.cfg.Admit(ctx, agent); err != nil {
		return err
	}
	session, err := s.cas.NewSession(ctx)
	if err != nil {
		return err
	}
	collections := s.catalog.garbage.collections.Load()
	defer func() {
		session.End()
		if s.catalog.garbage.collections.Load() != collections { // the session has kept its packs from that collection
			s.catalog.garbage.add(1)
		}
	}()
	holder, release := s.holds.temporary()
	defer release()
	j := s.newJob(agent, holder)
	if err = f(j); err != nil {
		s.catalog.garbage.add(j.bytes.Load())
	}
	return err
}

// storing adds the image that a job makes.
func (s *Store) storing(ctx context.Context, agent, field string, f func(*job) (*image, error)) (img *image, _ error) {
	err := s.working(ctx, agent, func(j *job) (err error) {
		if img, err = f(j); err == nil {
			img, err = s.catalog.add(ctx, s.catalog.withWinningNames(img))
		}
		return err
	})
	return img, explain(field, err)
}

// readerFunc is an io.Reader.
type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// meter fails at the limit of an image's size, and when the disk is nearly full.
func (j *job) meter(ctx context.Context) io.Writer {
	return writerFunc(func(p []byte) (int, error) {
		sum := j.bytes.Add(int64(len(p)))
		if sum > j.limits.MaxBytes {
			return 0, tooLarge(j.limits.MaxBytes, "bytes", "max_bytes")
		}
		if sum/admitEvery != (sum-int64(len(p)))/admitEvery {
			j.store.evictor.grew(ctx, admitEvery)
			if err := cmp.Or(ctx.Err(), j.admit(ctx)); err != nil {
				return 0, err
			}
		}
		return len(p), nil
	})
}

func (j *job) admit(ctx context.Context) error {
	if j.pace != nil {
		return j.pace(ctx)
	}
	return j.store.cfg.Admit(ctx, j.agent)
}

func (j *job) metered(ctx context.Context, r io.Reader) io.Reader {
	return io.TeeReader(r, j.meter(ctx))
}

func (j *job) layerTooLarge() error {
	return tooLarge(j.limits.MaxEntries, fmt.Sprintf("entries or %d bytes in a layer", j.limits.MaxBytes), "max_entries and images.max_bytes")
}
