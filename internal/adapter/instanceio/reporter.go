package instanceio

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"
	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	// reportFor is how long a report waits for a coordinator.
	reportFor = 12 * time.Hour
	// maxReports limits those that wait. During an outage, a listener cannot tell which tokens are valid.
	maxReports = 10_000
)

// Reporter adds the faults that only a listener sees to the history of instances, in the background.
type Reporter struct {
	life context.Context //nolint:containedctx // reports outlive their requests
	api  skerryv1connect.InstanceHistoryServiceClient
	log  *slog.Logger
	// turn is held by the report that is being sent.
	turn chan struct{}

	mu      sync.Mutex
	pending map[string]bool
	dropped atomic.Int64
}

// ErrUnreported says that a list of faults is incomplete.
var ErrUnreported = errors.New("the history lacks faults of the cluster")

// NewReporter returns a Reporter that gives its reports up when life ends.
func NewReporter(life context.Context, api skerryv1connect.InstanceHistoryServiceClient, log *slog.Logger) *Reporter {
	return &Reporter{life: life, api: api, log: log, turn: make(chan struct{}, 1), pending: map[string]bool{}}
}

// Report marks an instance. It uses only the token of ctx.
func (r *Reporter) Report(ctx context.Context, instance string, f *Fault) {
	r.add(ctx, &skerryv1.ReportInstanceFaultRequest{InstanceId: instance}, f)
}

// ReportAbandoned takes the verdict of a command whose client has left before its end. That is how clients
// enforce a timeout, so the instance's record gets the command's long waits as missed deadlines.
func (r *Reporter) ReportAbandoned(ctx context.Context, instance string, v *skerryv1.Verdict) {
	for _, s := range v.GetSuspicions() {
		if ending.IsWait(s.Cause) && !s.Deadline {
			r.add(ctx, &skerryv1.ReportInstanceFaultRequest{InstanceId: instance}, &Fault{Cause: s.Cause, Detail: s.Detail + ", and its client left before its end"})
		}
	}
}

// ReportStart is Report for a start that got no instance.
func (r *Reporter) ReportStart(ctx context.Context, key string, labels map[string]string, f *Fault) {
	r.add(ctx, &skerryv1.ReportInstanceFaultRequest{IdempotencyKey: key, Image: labels[ending.LabelImage], Labels: FitLabels(nil, labels)}, f)
}

func (r *Reporter) add(ctx context.Context, req *skerryv1.ReportInstanceFaultRequest, f *Fault) {
	req.Cause, req.Detail = f.Cause, strings.ToValidUTF8(f.Detail, "?")
	key := bearer.Of(ctx) + " " + req.InstanceId + req.IdempotencyKey
	if ending.IsWait(f.Cause) { // it must not hide a later fault
		key += " " + f.Cause
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.pending[key], r.life.Err() != nil:
	case len(r.pending) >= maxReports:
		r.warn(req, errors.New("too many reports are waiting"))
	default:
		r.pending[key] = true
		go r.send(bearer.With(r.life, bearer.Of(ctx)), key, req)
	}
}

func (r *Reporter) send(ctx context.Context, key string, req *skerryv1.ReportInstanceFaultRequest) {
	r.turn <- struct{}{}
	_, err := Call(WithPatience(ctx, reportFor), r.api.ReportInstanceFault, req)
	<-r.turn
	if err != nil && ctx.Err() == nil {
		r.warn(req, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pending, key)
}

func (r *Reporter) warn(req *skerryv1.ReportInstanceFaultRequest, err error) {
	if connect.CodeOf(err) != connect.CodeUnimplemented {
		r.dropped.Add(1)
	}
	r.log.Warn("fault of the cluster not added to the history", "instance", cmp.Or(req.InstanceId, req.Labels[ending.LabelName], req.IdempotencyKey), "cause", req.Cause, "err", err)
}

// Flush waits for the reports, for as long as the context's Patience allows.
func (r *Reporter) Flush(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, PatienceOf(ctx).Limit())
	defer cancel()
	for {
		r.mu.Lock()
		left := len(r.pending)
		r.mu.Unlock()
		if n := r.dropped.Load(); left == 0 && n > 0 {
			return fmt.Errorf("%w: %d reports failed", ErrUnreported, n)
		}
		if left == 0 {
			return nil
		}
		if !pause.For(ctx, 10*time.Millisecond) {
			return fmt.Errorf("%w: %d reports wait for a coordinator", ErrUnreported, left)
		}
	}
}
