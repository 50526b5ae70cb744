package coordinator

import (
	"context"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
)

// cli05 starts as the CLI of 0.5 does. It has no key, and repeats only a lack of capacity. Its transport hides a coordinator's restart.
func (a asker) cli05(ctx context.Context, req *startRequest) error {
	req.IdempotencyKey, req.WaitMs = "", new(uint32(1000))
	for {
		_, err := a.StartInstance(ctx, connect.NewRequest(req))
		reason := problem.Of(err).GetReason()
		noLeader := reason == "" || reason == problem.NotLeader || reason == problem.ShuttingDown
		repeats := err != nil && noLeader || instanceio.LacksCapacity(err)
		if !repeats || !pause.For(ctx, time.Second/2) {
			return err
		}
	}
}

// cli06 starts as the CLI of 0.6 does. After it has waited, it also repeats an outage.
func (a asker) cli06(ctx context.Context, req *startRequest) (err error) {
	req.FirstUse = true
	_ = a.queue.Do(instanceio.WithPatience(ctx, time.Minute), func(error) {}, func() error {
		_, err = a.StartInstance(ctx, connect.NewRequest(req))
		if instanceio.LacksCapacity(err) || instanceio.IsOutage(err) {
			return err
		}
		return nil
	})
	return err
}

func TestAWaitingStartSurvivesAnUpgrade(t *testing.T) {
	clients := map[string]func(asker, context.Context, *startRequest) error{"0.5": asker.cli05, "0.6": asker.cli06}
	for name, c := range map[string]struct {
		runner string
		// restart is how long after the runner has stopped the coordinator restarts, or negative if it does not.
		restart time.Duration
	}{
		"the runner restarts":          {"", -1},
		"the coordinator restarts":     {"", 0},
		"the runner was recorded down": {"", 5 * time.Second},
		"the start names the runner":   {"r1", 0},
	} {
		for version, client := range clients {
			t.Run(name+" under "+version, func(t *testing.T) {
				virtual(t, func(t *testing.T) {
					f, r, storage := startFleet(t, 1), instanceRunner("r1", 1), instanceRunner("r2", 1)
					stop, ann := f.attach(r), f.asker("ann")
					blocker := ann.start(namedStart("blocker"))
					storage.Info.StorageOnly = true // with it, the error is not "no runner is up"
					f.attach(storage)
					req, result := namedStart("waiting"), make(chan error, 1)
					req.Runner = c.runner
					go func() { result <- client(ann, t.Context(), req) }()
					time.Sleep(3 * time.Second) // it waits
					stop()
					if old := f.leader(); c.restart >= 0 {
						time.Sleep(c.restart)
						old.kill()
						old.start()
					}
					time.Sleep(20 * time.Second) // the runner is upgraded
					r.EndInstance(blocker.GetId())
					f.attach(r)
					if err := <-result; err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}

func TestAWaitingStartGivesUpARunnerThatStaysAway(t *testing.T) {
	virtual(t, func(t *testing.T) {
		f := startFleet(t, 1)
		stop, ann, result := f.attach(instanceRunner("r1", 1)), f.asker("ann"), make(chan error, 1)
		ann.start(namedStart("blocker"))
		go func() { result <- ann.cli05(t.Context(), namedStart("waiting")) }()
		time.Sleep(3 * time.Second) // it waits
		stop()
		stopped := time.Now()
		time.Sleep(time.Second) // the leader notices
		wantProblem(t, f.asker("bob").cli05(t.Context(), namedStart("new")), problem.NoRunner, "no runner is up")
		wantProblem(t, <-result, problem.NoRunner, "no runner is up")
		if waited := time.Since(stopped); waited < time.Minute || waited > 70*time.Second {
			t.Errorf("it failed after %s", waited)
		}
	})
}
