package imagebuild

import (
	"context"
	"crypto/rand"
	"errors"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/internal/api/apiretry"
	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/internal/base/pause"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	sendEvery  = time.Second
	renewEvery = buildrecord.Lease / 6
)

// Records returns a client of BuildService whose errors explain an older coordinator.
func Records(api API) skerryv1connect.BuildServiceClient {
	explain := func(next connect.UnaryFunc) connect.UnaryFunc {
		return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
			res, err := next(ctx, req)
			if connect.CodeOf(err) == connect.CodeUnimplemented {
				err = problem.Connect(problem.New(connect.CodeFailedPrecondition, problem.Unsupported,
					"ask an admin to upgrade the cluster", "the coordinator is too old for build records"))
			}
			return res, err
		}
	}
	doer, url, option := api.Connection()
	return skerryv1connect.NewBuildServiceClient(doer, url, connect.WithInterceptors(connect.UnaryInterceptorFunc(explain)), option)
}

// Record reports one build to the cluster. Call Create or Claim, then Keep while the steps run, and then Finish.
type Record struct {
	Log
	// ID is set by Create and Claim.
	ID string

	api     skerryv1connect.BuildServiceClient
	builder string
	// sent counts the lines that the cluster has.
	sent int
}

// NewRecord returns the record of a new builder.
func NewRecord(api skerryv1connect.BuildServiceClient) *Record {
	return &Record{api: api, builder: rand.Text()}
}

// Create adds a running build. runner is that of its steps, and may be empty.
func (r *Record) Create(ctx context.Context, names []string, runner string) error {
	ctx, cancel := context.WithTimeout(ctx, buildrecord.Lease)
	defer cancel()
	res, err := r.api.CreateBuild(ctx, connect.NewRequest(&skerryv1.CreateBuildRequest{Names: names, Runner: runner, Builder: r.builder}))
	if err != nil {
		return err
	}
	r.ID = res.Msg.GetBuild().GetId()
	return nil
}

// Track calls Create, Keep and Finish for a build whose user has the output and the result without
// a record. It therefore only warns about errors, whose text message returns.
func (r *Record) Track(ctx context.Context, b *Builder, names []string, message func(error) string) (finish func(*skerryv1.Image, error)) {
	if err := r.Create(ctx, names, b.Runner); err != nil {
		return func(_ *skerryv1.Image, failure error) {
			if failure == nil { // a failure often has the same cause
				b.Report("warning: the build has no record: " + message(err))
			}
		}
	}
	b.Report("build " + r.ID)
	stop := r.Keep(ctx, func(error) {}) // Finish tries again
	return func(image *skerryv1.Image, failure error) {
		stop()
		result := &skerryv1.BuildResult{ImageId: image.GetId()}
		if failure != nil {
			result = &skerryv1.BuildResult{Error: message(failure)}
		}
		result.Emulated = b.Emulated()
		limited := ctx
		if ctx.Err() != nil || client.Temporary(failure) {
			var cancel context.CancelFunc
			limited, cancel = context.WithTimeout(context.WithoutCancel(ctx), 3*time.Second)
			defer cancel()
		}
		if err := r.Finish(limited, result); err != nil {
			b.Report("warning: the build's record lacks its result: " + message(err))
		}
	}
}

// Claim starts a queued build, and adds labels to it. It can be repeated. If another
// builder was first, the error has the code AlreadyExists.
func (r *Record) Claim(ctx context.Context, id string, labels map[string]string) error {
	r.ID = id
	return r.update(ctx, &skerryv1.UpdateBuildRequest{Labels: labels}, nil)
}

// Keep sends the log and renews the lease until stop is called. It calls lost, in another
// goroutine, if the record was deleted, has failed, or could not be updated for a whole lease.
func (r *Record) Keep(ctx context.Context, lost func(error)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		for renewed := time.Now(); pause.For(ctx, sendEvery); {
			lines := r.settled()
			if len(lines) == r.sent && time.Since(renewed) < renewEvery {
				continue
			}
			if err := r.send(ctx, nil, lines); err != nil && ctx.Err() == nil {
				lost(err)
				return
			}
			renewed = time.Now()
		}
	}()
	return func() {
		cancel()
		<-done
	}
}

// Finish stores the result and the rest of the log. After an error, the build fails when its lease ends.
func (r *Record) Finish(ctx context.Context, result *skerryv1.BuildResult) error {
	if result.Error != "" {
		result.Error = clip(result.Error, buildrecord.MaxError)
		r.say(buildrecord.Error, result.Error)
	}
	return r.send(ctx, result, r.Lines())
}

// send repeats an update for at most a lease.
func (r *Record) send(ctx context.Context, result *skerryv1.BuildResult, lines []*skerryv1.BuildLine) error {
	ctx, cancel := context.WithTimeout(ctx, buildrecord.Lease)
	defer cancel()
	return apiretry.Policy{Patience: buildrecord.Lease}.Do(ctx, func() error {
		return r.update(ctx, &skerryv1.UpdateBuildRequest{Result: result}, lines)
	})
}

func (r *Record) update(ctx context.Context, req *skerryv1.UpdateBuildRequest, lines []*skerryv1.BuildLine) error {
	req.BuildId, req.Builder = r.ID, r.builder
	req.Position, req.Lines = uint32(r.sent), lines[r.sent:]
	res, err := r.api.UpdateBuild(ctx, connect.NewRequest(req))
	if err != nil {
		return err
	}
	r.sent = len(lines)
	if res.Msg.GetBuild().GetState() == skerryv1.StateFailed && req.GetResult().GetError() == "" {
		return errors.New("the build is recorded as failed, because it did not report in time")
	}
	return nil
}
