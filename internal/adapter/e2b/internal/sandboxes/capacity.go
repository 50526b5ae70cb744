package sandboxes

import (
	"cmp"
	"context"
	"net/http"
	"strconv"
	"time"

	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// labelCapacityWait limits a start's wait for capacity, in seconds. Its client then gets a 429, and may try again.
	labelCapacityWait = "skerry.capacity_wait"
	// Harbor repeats a creation after a 429, but not after the SDK's timeout of 60 s.
	labelHarbor, harborWait = "harbor.trial_name", 40 * time.Second
	// slowStart is the time after which a client that leaves has given its start up.
	slowStart = 10 * time.Second
)

// capacityWait returns false if a start waits for as long as its client does.
func capacityWait(labels map[string]string) (time.Duration, bool) {
	if n, err := strconv.ParseUint(labels[labelCapacityWait], 10, 16); err == nil {
		return time.Duration(n) * time.Second, true
	}
	return harborWait, labels[labelHarbor] != ""
}

// queue repeats a call while the cluster lacks capacity. It also returns a fault if the start has been given up,
// even if its last attempt has succeeded.
func (s *Service) queue(ctx context.Context, labels map[string]string, attempt func(waited bool) error) (*instanceio.Fault, error) {
	wanted := ctx
	if wait, limited := capacityWait(labels); limited {
		var cancel context.CancelFunc
		wanted, cancel = context.WithTimeout(ctx, wait)
		defer cancel()
	}
	var reason error
	err := s.starts.Do(wanted, func(err error) { reason = err }, func() error { return attempt(reason != nil) })
	switch {
	case ctx.Err() != nil:
		return instanceio.FaultOfStart(cmp.Or(err, reason)), err
	case wanted.Err() != nil && instanceio.FaultOfStart(err) != nil: // the SDK's own repetition would run into its timeout
		return instanceio.FaultOfStart(err), protocol.Errorf(http.StatusTooManyRequests, "%s%s", atCapacity, protocol.Describe(err).Message)
	}
	return instanceio.FaultOfStart(err), err
}

// dropDoubtful deletes the instance that a start with an unknown outcome may have made.
func (s *Service) dropDoubtful(ctx context.Context, key string) {
	list, _ := call(ctx, s.api.Instances.ListInstances, &skerryv1.ListInstancesRequest{IdempotencyKey: key}) // its timeout also does
	for _, in := range list.GetInstances() {
		s.monitor.Faults.Report(ctx, in.Id, &instanceio.Fault{Cause: ending.Unreachable, Detail: "the start was given up during an outage"})
		_ = s.discardIf(ctx, in, context.Canceled)
	}
}
