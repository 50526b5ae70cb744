package outlast

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/format/batch"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const handover = time.Minute

// pilot is connected from the start. Its pod gets SIGTERM at signalled, unless that is zero, and its handover then takes needs.
type pilot struct {
	signalled time.Time
	needs     time.Duration
	// retiring means that it leaves after long work.
	retiring bool
}

func (p pilot) expires() time.Time { return p.signalled.Add(batch.ReasonWait + handover) }

func (p pilot) done() time.Time { return p.signalled.Add(batch.ReasonWait + min(p.needs, handover)) }

func (p pilot) report() []*skerryv1.Pilot {
	out := &skerryv1.Pilot{Name: "p", State: skerryv1.PilotUp, Expires: timestamppb.New(time.Now().Add(time.Hour))}
	signalled := !p.signalled.IsZero() && !time.Now().Before(p.signalled)
	if signalled {
		out.Expires = timestamppb.New(p.expires())
	}
	if p.retiring || signalled && time.Since(p.signalled) >= batch.ReasonWait {
		out.State = skerryv1.PilotLeaving
	}
	if signalled && p.needs < handover && !time.Now().Before(p.done()) { // a slower one stays listed
		return nil
	}
	return []*skerryv1.Pilot{out}
}

func wait(t *testing.T, pools func(context.Context) ([]*skerryv1.Pool, error)) time.Duration {
	began := time.Now()
	Waiter{Pools: pools, Handover: handover, Log: slog.New(slog.DiscardHandler)}.Wait(t.Context())
	return time.Since(began)
}

func TestWaitOutlastsRandomPilotsAndNoMore(t *testing.T) {
	for seed := range uint64(500) {
		synctest.Test(t, func(t *testing.T) {
			random, began := rand.New(rand.NewPCG(seed, 0)), time.Now()
			pilots := make([]pilot, random.IntN(4))
			var least, most time.Duration
			for i := range pilots {
				p := pilot{retiring: random.IntN(3) == 0}
				if random.IntN(2) == 0 {
					p.signalled = began.Add(time.Duration(random.IntN(25)-20) * time.Second)
					p.needs = time.Duration(random.IntN(90)) * time.Second
					least = max(least, p.done().Sub(began))
				}
				pilots[i], most = p, max(least, settle)+poll
			}
			took := wait(t, func(context.Context) (pools []*skerryv1.Pool, _ error) {
				for _, p := range pilots {
					pools = append(pools, &skerryv1.Pool{Pilots: p.report()})
				}
				return pools, nil
			})
			if took < least || took > most {
				t.Errorf("seed %d: waited %v for %+v, want %v to %v", seed, took, pilots, least, most)
			}
		})
	}
}

func TestWaitEndsWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if took := wait(t, func(context.Context) ([]*skerryv1.Pool, error) { return nil, errors.New("no leader") }); took != settle {
			t.Errorf("waited %v", took)
		}
	})
}
