package containers

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/linux/linuxsignal"
	"skerry.internal/proto/problem"
	v1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// fakeCluster keeps instances and executions as the API describes them. A process runs until the test
// or a signal ends it. The program "missing" does not start, and "stubborn" ignores all but SIGKILL.
type fakeCluster struct {
	mu sync.Mutex
	// changed is closed when an execution ends or writes.
	changed    chan struct{}
	instances  []*fakeInstance
	executions []*fakeExecution
	runners    []*v1.Runner
	// down fails every call, and full fails starts.
	down, full bool
	// old refuses chips for a whole instance.
	old bool
	// loseResponses lets calls take effect, and then fails them.
	loseResponses bool
	// unlinked leaves the runner out of lists. The next start finds it connected again.
	unlinked bool
	// reported has the causes of the listener's reports.
	reported []string
}

type fakeInstance struct {
	*v1.Instance
	main      *fakeExecution
	resumeKey string
	timeout   *time.Timer
	deleted   bool
}

type fakeExecution struct {
	*v1.Execution
	in      *fakeInstance
	argv    []string
	options *v1.RunOptions // nil for a main process
	log     []*v1.LogRecord
	size    uint64
}

var errUnreachable = problem.New(connect.CodeUnavailable, problem.RunnerUnreachable, "try again", "the runner is unreachable").Retry()

func (c *fakeCluster) handler() http.Handler {
	mux := http.NewServeMux()
	serveCall(mux, c, rpc.ImageServiceListImagesProcedure, listImages)
	serveCall(mux, c, rpc.InstanceServiceStartInstanceProcedure, c.start)
	serveCall(mux, c, rpc.InstanceServiceGetInstanceProcedure, c.get)
	serveCall(mux, c, rpc.InstanceServiceListInstancesProcedure, c.list)
	serveCall(mux, c, rpc.InstanceServiceUpdateInstanceProcedure, c.update)
	serveCall(mux, c, rpc.InstanceServicePauseInstanceProcedure, c.pause)
	serveCall(mux, c, rpc.InstanceServiceResumeInstanceProcedure, c.resume)
	serveCall(mux, c, rpc.InstanceServiceStopInstanceProcedure, c.stop)
	serveCall(mux, c, rpc.InstanceServiceDeleteInstanceProcedure, c.delete)
	serveCall(mux, c, rpc.ExecutionServiceRunCommandProcedure, c.runCommand)
	serveCall(mux, c, rpc.ExecutionServiceGetExecutionProcedure, c.getExecution)
	serveCall(mux, c, rpc.ExecutionServiceReadExecutionLogsProcedure, c.readLogs)
	serveCall(mux, c, rpc.InstanceHistoryServiceReportInstanceFaultProcedure, c.report)
	serveCall(mux, c, rpc.RunnerServiceListRunnersProcedure, func(context.Context, *v1.ListRunnersRequest) (*v1.ListRunnersResponse, error) {
		return &v1.ListRunnersResponse{Runners: c.runners}, nil
	})
	const follow = rpc.ExecutionServiceFollowExecutionLogsProcedure
	mux.Handle(follow, connect.NewServerStreamHandler(follow, c.followLogs))
	return mux
}

// serveCall runs a method under the cluster's lock, with its faults.
func serveCall[Req, Res any](mux *http.ServeMux, c *fakeCluster, procedure string, method func(context.Context, *Req) (*Res, error)) {
	mux.Handle(procedure, connect.NewUnaryHandler(procedure, func(ctx context.Context, req *connect.Request[Req]) (*connect.Response[Res], error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.down {
			return nil, problem.Connect(errUnreachable)
		}
		res, err := method(ctx, req.Msg)
		if c.down || c.loseResponses {
			err = errUnreachable
			if procedure == rpc.InstanceServiceStartInstanceProcedure { // a coordinator says that a start may have taken effect
				err = problem.New(connect.CodeUnavailable, problem.OutcomeUnknown, "repeat the call", "the link broke during the call").Retry()
			}
		}
		if err != nil {
			return nil, problem.Connect(err)
		}
		return connect.NewResponse(any(proto.Clone(any(res).(proto.Message))).(*Res)), nil
	}))
}

func (c *fakeCluster) locked(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f()
}

func (c *fakeCluster) notify() {
	close(c.changed)
	c.changed = make(chan struct{})
}

// await releases the lock while it waits.
func (c *fakeCluster) await(ctx context.Context, limit time.Duration, done func() bool) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for !done() && ctx.Err() == nil {
		changed := c.changed
		c.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
}

func (c *fakeCluster) report(_ context.Context, q *v1.ReportInstanceFaultRequest) (*v1.ReportInstanceFaultResponse, error) {
	c.reported = append(c.reported, q.Cause)
	return &v1.ReportInstanceFaultResponse{}, nil
}

func listImages(_ context.Context, q *v1.ListImagesRequest) (*v1.ListImagesResponse, error) {
	if q.Image != "app:latest" {
		return &v1.ListImagesResponse{}, nil
	}
	config := &v1.ImageConfig{Cmd: []string{"serve"}, Env: []string{"A=image", "B=image"}}
	return &v1.ListImagesResponse{Images: []*v1.Image{{Id: "sha256:" + strings.Repeat("a", 64), Names: []string{q.Image}, Config: config}}}, nil
}

// instance finds one by its ID or idempotency key.
func (c *fakeCluster) instance(name string) (*fakeInstance, error) {
	for _, in := range c.instances {
		if !in.deleted && (in.Id == name || in.IdempotencyKey == name) {
			return in, nil
		}
	}
	return nil, problem.Missing("instanceId", "there is no such instance")
}

func (c *fakeCluster) liveInstance(id string) (*fakeInstance, error) {
	in, err := c.instance(id)
	if err == nil && in.hasStopped() {
		return nil, problem.New(connect.CodeFailedPrecondition, problem.InstanceNotRunning, "resume it", "the instance has stopped")
	}
	return in, err
}

func (in *fakeInstance) hasStopped() bool { return in.State == v1.InstanceStopped }

func seconds(n uint32) time.Duration { return time.Duration(n) * time.Second }

func (c *fakeCluster) start(_ context.Context, q *v1.StartInstanceRequest) (*v1.StartInstanceResponse, error) {
	c.unlinked = false
	if in, err := c.instance(q.IdempotencyKey); err == nil && !q.FirstUse {
		if !proto.Equal(in.Spec, q.Spec) {
			return nil, problem.New(connect.CodeAlreadyExists, problem.IdempotencyMismatch, "use a new key", "was already used")
		}
		return &v1.StartInstanceResponse{Instance: in.Instance}, nil
	}
	if c.old && q.Spec.Npu > 0 {
		e := problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "upgrade it", "the runner is too old")
		e.Field = "spec.npu"
		return nil, e
	}
	if c.full {
		return nil, problem.Limit("instances", "0", "try again").Retry()
	}
	in := &fakeInstance{Instance: &v1.Instance{Id: fmt.Sprint("in_", len(c.instances)), Runner: "node", Spec: q.Spec, IdempotencyKey: q.IdempotencyKey}}
	c.instances = append(c.instances, in)
	if q.HoldMain {
		in.State = v1.InstanceRunning
	} else {
		c.boot(in)
	}
	return &v1.StartInstanceResponse{Instance: in.Instance}, nil
}

func (c *fakeCluster) boot(in *fakeInstance) {
	in.main = c.spawn(in, in.Spec.Main.Entrypoint, nil)
	in.State, in.MainExecution, in.Started = v1.InstanceRunning, in.main.Id, timestamppb.Now()
	in.ExitCode, in.Stopped, in.OomKilled = nil, nil, false
	in.EndOwner, in.EndCause = "", ""
	if in.Spec.HealthCheck != nil {
		in.Health = &v1.InstanceHealth{State: "starting"}
	}
	in.timeout = time.AfterFunc(seconds(in.Spec.TimeoutS), func() {
		c.locked(func() { c.end(in.main, ending.Mark(cutOff("its timeout passed"), ending.Timeout)) })
	})
	if in.main.argv[0] == "missing" {
		c.end(in.main, &v1.Verdict{Kind: v1.VerdictStartFailed, ExitCode: new(int32(127))})
	}
}

func (c *fakeCluster) get(ctx context.Context, q *v1.GetInstanceRequest) (*v1.GetInstanceResponse, error) {
	in, err := c.instance(q.InstanceId)
	if err != nil {
		return nil, err
	}
	c.await(ctx, time.Duration(q.GetWaitMs())*time.Millisecond, func() bool {
		waits := q.WaitStopped || q.WaitHealthy && in.Health.GetState() == "starting"
		return in.hasStopped() || !waits
	})
	return &v1.GetInstanceResponse{Instance: in.Instance}, nil
}

func (c *fakeCluster) list(_ context.Context, q *v1.ListInstancesRequest) (*v1.ListInstancesResponse, error) {
	res := &v1.ListInstancesResponse{}
	if c.unlinked {
		res.UnreachableRunners = []string{"node"}
	} else if in, err := c.instance(q.IdempotencyKey); err == nil {
		res.Instances = append(res.Instances, in.Instance)
	}
	return res, nil
}

func (c *fakeCluster) update(_ context.Context, q *v1.UpdateInstanceRequest) (*v1.UpdateInstanceResponse, error) {
	in, err := c.liveInstance(q.InstanceId)
	if err != nil {
		return nil, err
	}
	in.timeout.Reset(seconds(q.TimeoutS))
	return &v1.UpdateInstanceResponse{Instance: in.Instance}, nil
}

func (c *fakeCluster) pause(_ context.Context, q *v1.PauseInstanceRequest) (*v1.PauseInstanceResponse, error) {
	in, err := c.liveInstance(q.InstanceId)
	if err != nil {
		return nil, err
	}
	in.State = v1.InstancePaused
	return &v1.PauseInstanceResponse{Instance: in.Instance}, nil
}

func (c *fakeCluster) resume(_ context.Context, q *v1.ResumeInstanceRequest) (*v1.ResumeInstanceResponse, error) {
	in, err := c.instance(q.InstanceId)
	switch {
	case err != nil:
		return nil, err
	case q.IdempotencyKey != "" && q.IdempotencyKey == in.resumeKey:
	case (in.hasStopped() || in.main == nil) && !q.HoldMain && !q.FilesOnly:
		c.boot(in)
	default:
		in.State = v1.InstanceRunning
	}
	in.resumeKey = q.IdempotencyKey
	return &v1.ResumeInstanceResponse{Instance: in.Instance}, nil
}

func (c *fakeCluster) stop(ctx context.Context, q *v1.StopInstanceRequest) (*v1.StopInstanceResponse, error) {
	in, err := c.instance(q.InstanceId)
	if err != nil {
		return nil, err
	}
	main, signal := in.main, cmp.Or(q.Signal, in.Spec.Main.StopSignal, "SIGTERM")
	if linuxsignal.Number(signal) == 0 {
		return nil, problem.Invalid("signal", "name a signal", "is unknown")
	}
	if signal == "SIGKILL" || main.argv[0] != "stubborn" {
		c.end(main, signaled(signal))
	}
	if !q.OnlySignal {
		c.await(ctx, seconds(*cmp.Or(q.TimeoutS, in.Spec.Main.StopTimeoutS, new(uint32(10)))), in.hasStopped)
		c.end(main, signaled("SIGKILL"))
	}
	return &v1.StopInstanceResponse{Instance: in.Instance}, nil
}

func (c *fakeCluster) delete(_ context.Context, q *v1.DeleteInstanceRequest) (*v1.DeleteInstanceResponse, error) {
	in, err := c.instance(q.InstanceId)
	if err != nil {
		return nil, err
	}
	c.end(in.main, cutOff("it was deleted"))
	in.deleted = true
	return &v1.DeleteInstanceResponse{}, nil
}

func exited(code int32) *v1.Verdict { return &v1.Verdict{Kind: v1.VerdictExited, ExitCode: &code} }

func signaled(name string) *v1.Verdict { return &v1.Verdict{Kind: v1.VerdictSignaled, Signal: name} }

func cutOff(why string) *v1.Verdict {
	return &v1.Verdict{Kind: v1.VerdictCancelled, Signal: "SIGKILL", Detail: why, Reason: problem.InstanceNotRunning}
}

func (c *fakeCluster) spawn(in *fakeInstance, argv []string, options *v1.RunOptions) *fakeExecution {
	x := &fakeExecution{Execution: &v1.Execution{Id: fmt.Sprint("ex_", len(c.executions))}, in: in, argv: argv, options: options}
	c.executions = append(c.executions, x)
	return x
}

// end also stops the instance of a main process, and its commands.
func (c *fakeCluster) end(x *fakeExecution, v *v1.Verdict) {
	if x.Verdict != nil {
		return
	}
	x.Verdict = v
	c.notify()
	in := x.in
	if x != in.main {
		return
	}
	in.timeout.Stop()
	in.State, in.Stopped, in.Detail, in.OomKilled = v1.InstanceStopped, timestamppb.Now(), v.Detail, v.Kind == v1.VerdictOOMKilled
	in.ExitCode = cmp.Or(v.ExitCode, new(int32(128+linuxsignal.Number(v.Signal))))
	in.EndOwner, in.EndCause = ending.OfVerdict(v)
	for _, other := range c.executions {
		if other.in == in {
			c.end(other, cutOff("the instance stopped"))
		}
	}
}

func (c *fakeCluster) execution(id string) *fakeExecution {
	return c.executions[slices.IndexFunc(c.executions, func(x *fakeExecution) bool { return x.Id == id })]
}

func (c *fakeCluster) newest() *fakeExecution { return c.executions[len(c.executions)-1] }

func (c *fakeCluster) runCommand(_ context.Context, q *v1.RunCommandRequest) (*v1.RunCommandResponse, error) {
	for _, x := range c.executions {
		if !q.Options.FirstUse && x.options.GetIdempotencyKey() == q.Options.IdempotencyKey {
			return &v1.RunCommandResponse{Execution: x.Execution}, nil
		}
	}
	in, err := c.liveInstance(q.Options.Instance)
	if err != nil {
		return nil, err
	}
	return &v1.RunCommandResponse{Execution: c.spawn(in, append([]string{q.Program}, q.Args...), q.Options).Execution}, nil
}

func (c *fakeCluster) getExecution(_ context.Context, q *v1.GetExecutionRequest) (*v1.GetExecutionResponse, error) {
	return &v1.GetExecutionResponse{Execution: c.execution(q.ExecutionId).Execution}, nil
}

func (x *fakeExecution) logFrom(cursor uint64) []*v1.LogRecord {
	return slices.DeleteFunc(slices.Clone(x.log), func(r *v1.LogRecord) bool { return r.Cursor < cursor })
}

func (c *fakeCluster) readLogs(_ context.Context, q *v1.ReadExecutionLogsRequest) (*v1.ReadExecutionLogsResponse, error) {
	x := c.execution(q.ExecutionId)
	return &v1.ReadExecutionLogsResponse{Records: x.logFrom(q.Cursor), NextCursor: x.size}, nil
}

func (c *fakeCluster) followLogs(ctx context.Context, q *connect.Request[v1.FollowExecutionLogsRequest], out *connect.ServerStream[v1.FollowExecutionLogsResponse]) error {
	for page := (&v1.FollowExecutionLogsResponse{NextCursor: q.Msg.Cursor}); !page.End && ctx.Err() == nil; {
		down := false
		c.locked(func() {
			x := c.execution(q.Msg.ExecutionId)
			c.await(ctx, time.Hour, func() bool { return c.down || x.Verdict != nil || x.size > page.NextCursor })
			down = c.down
			page = &v1.FollowExecutionLogsResponse{Records: x.logFrom(page.NextCursor), NextCursor: x.size, End: x.Verdict != nil, Execution: proto.CloneOf(x.Execution)}
		})
		if down {
			return problem.Connect(errUnreachable)
		}
		if err := out.Send(page); err != nil {
			return err
		}
	}
	return ctx.Err()
}
