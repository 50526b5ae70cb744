//go:build bench

package instances

import (
	"flag"
	"testing"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/e2e/internal/measure"
	"skerry.internal/internal/testkit/imagetest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

var finishedInstances = flag.Int("finished", 3000, "the number of stopped instances in TestMeasureStatus, each after six commands")

// withFinishedWork returns a skerry dev whose admin has n stopped instances.
func withFinishedWork(t *testing.T, n int) *devtest.Dev {
	const commands = 6
	d := devtest.NewUnder(t, nil, []string{"--log-level", "warn"})
	t.Cleanup(d.Stop)
	m := d.Machines(t, d.Ready.Token)
	m.Load("box", imagetest.Bash(t))
	c := benchCaller{skerryv1connect.NewExecutionServiceClient(m.HTTP()), m.API()}
	g, ctx := errgroup.WithContext(t.Context())
	g.SetLimit(releaseCallers)
	for range n {
		g.Go(func() error {
			res, err := c.machines.StartInstance(ctx, connect.NewRequest(&skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{Image: "box"}}))
			for i := 0; i < commands && err == nil; i++ {
				err = c.run(ctx, res.Msg.Instance.Id)
			}
			if err == nil {
				_, err = c.machines.StopInstance(ctx, connect.NewRequest(&skerryv1.StopInstanceRequest{InstanceId: res.Msg.Instance.Id}))
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	return d
}

// TestMeasureStatus alternates between two daemons, so that a drift of the machine affects both.
func TestMeasureStatus(t *testing.T) {
	const rounds = 100
	sizes := []int{*finishedInstances / 10, *finishedInstances}
	sides := []*devtest.Dev{withFinishedWork(t, sizes[0]), withFinishedWork(t, sizes[1])}
	times := make([][]float64, len(sides))
	for range rounds {
		for i, d := range sides {
			began := time.Now()
			d.CommandAs(d.Ready.Token, "status")
			times[i] = append(times[i], measure.Millis(time.Since(began)))
		}
	}
	few, many := medianOrZero(times[0]), medianOrZero(times[1])
	t.Logf("skerry status: %.1f ms after %d instances, %.1f ms after %d; ratio %.2f; medians of %d", few, sizes[0], many, sizes[1], many/few, rounds)
}
