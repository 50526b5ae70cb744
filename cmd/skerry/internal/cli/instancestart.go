package cli

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func instanceStart(a *app) *cobra.Command {
	req := &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{}}
	w := &startWait{app: a}
	var env []string
	c := &cobra.Command{
		Use: "start [flags] [-- COMMAND...]", Short: "Start an instance and print its ID",
		Long: "Start an instance, wait until it runs, and print its ID. Without --image, it has the host's read-only system with a persistent HOME and /tmp.\n\n" +
			"With --entrypoint or a COMMAND, it has a main process, and stops when that ends. COMMAND replaces the image's CMD, so it follows the image's ENTRYPOINT.",
		Example: "  id=$(skerry instance start --image registry.example/debian:12 --network mirror --timeout 2h)\n  skerry instance start --workspace --label run=7\n" +
			"  skerry instance start --image postgres:16 --group run42 --alias db --entrypoint --env POSTGRES_PASSWORD=x\n" +
			"  skerry instance start --image redis:7 --health-cmd 'redis-cli ping' --health-interval 1s --wait-healthy -- redis-server",
	}
	specFlags(c, req.Spec)
	groupFlags(c, req.Spec)
	mainFlags(c, req.Spec)
	filter, health := filterFlags(c), healthFlags(c)
	w.register(c)
	c.Flags().StringArrayVar(&env, "env", nil, "variable of every command, as NAME=VALUE (repeatable), or the name or ID of an environment to mount")
	c.Flags().StringVar(&req.Runner, "runner", "", "runner or pool to use (default: one is chosen)")
	c.Flags().StringArrayVar(&req.RunnerSelector, "runner-label", nil, "label selector for the runner: k=v, k!=v or \"k in (v, w)\" (repeatable)")
	c.Flags().Uint32Var(&req.Npu, "npu", 0, "choose a runner with at least this many devices; commands lease them with --npu")
	c.Flags().Uint32Var(&req.Spec.LeaseNpu, "lease-npu", 0, "let its processes lease up to this many devices, with the program skerry-lease")
	c.Flags().StringVar(&req.IdempotencyKey, "idempotency-key", "", "start at most one instance for this key")
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) (err error) {
		if req.Spec.Env, req.Spec.EnvironmentId, err = parseEnv(env); err != nil {
			return err
		}
		req.Spec.NetworkFilter, req.WaitMs = filter(), w.firstWait()
		req.Spec.HealthCheck, req.WaitHealthy = health(), w.healthy
		ctx, cancel := w.limit(cmd.Context())
		defer cancel()
		in, err := w.create(ctx, c, req)
		if err != nil {
			return err
		}
		res := []*skerryv1.Instance{in}
		return w.finish(ctx, c, res, func() any { return &skerryv1.StartInstanceResponse{Instance: res[0]} })
	})
	return c
}

func specFlags(c *cobra.Command, s *skerryv1.InstanceSpec) {
	flags := c.Flags()
	flags.StringVar(&s.Platform, "platform", "", platformUsage)
	flags.StringVar(&s.Image, "image", "", "registry reference, or the name or ID of an image (default: the host's system)")
	pairsFlag(c, &s.Labels, "label", "label to find the instance by")
	secondsFlag(c, &s.TimeoutS, "stop after this time unless it is renewed (default: the runner's)")
	flags.StringVar(&s.Network, "network", "", "name of a network policy, or none (default: the runner's network.default)")
	flags.StringVar(&s.User, "user", "", "default user of commands, as USER or USER:GROUP (default: the image's)")
	flags.StringVar(&s.SudoUser, "sudo-user", "", "user who may run sudo without a password; created if the image lacks it")
	flags.StringVar(&s.OnTimeout, "on-timeout", "", "what the timeout does: stop, pause or delete (default: stop)")
	flags.StringVar(&s.Workdir, "workdir", "", "default working directory of commands (default: the image's)")
	flags.Float64Var(&s.Cpus, "cpus", 0, "CPU limit of all its processes")
	flags.StringVar(&s.Memory, "memory", "", "memory limit of all its processes, such as 32G")
	flags.StringVar(&s.Shm, "shm", "", "size of /dev/shm, such as 8G")
	flags.StringVar(&s.Disk, "disk", "", "limit of its changed files, such as 20G (default: the runner's)")
	flags.Uint32Var(&s.Npu, "hold-npu", 0, "number of devices that it holds while it runs; all of its processes have them")
	flags.StringVar(&s.NpuKind, "npu-kind", "", "kind of its devices, such as ascend (default: any)")
	flags.BoolVar(&s.HostNetwork, "host-network", false, "use the runner's own network; the token needs a host policy, which --network can name")
	flags.BoolVar(&s.Workspace, "workspace", false, "mount the agent's workspace at /workspace")
	flags.StringSliceVar(&s.Volumes, "volume", nil, "volume to mount at /data/NAME (repeatable)")
	flags.Var(mountFlag{s}, "mount", "named volume to mount, as NAME:PATH[:ro], a part of a volume, as /data/VOLUME[/SUBPATH]:PATH[:ro], or an image, as "+imageMountForm+"; needs --image (repeatable)")
	flags.BoolVar(&s.Ephemeral, "ephemeral", false, "delete the instance when it stops")
}

// secondsFlag adds --timeout for a field that counts seconds.
func secondsFlag(c *cobra.Command, into *uint32, usage string) {
	d := c.Flags().Duration("timeout", 0, usage)
	c.PreRunE = func(*cobra.Command, []string) error {
		if *d < 0 || *d > 0 && *d < time.Second {
			return errors.New("--timeout: must be at least 1s")
		}
		*into = uint32(min(math.Ceil(d.Seconds()), math.MaxUint32))
		return nil
	}
}

func instanceFork(a *app) *cobra.Command {
	req, w := &skerryv1.ForkInstanceRequest{}, &startWait{app: a}
	c := &cobra.Command{
		Use: "fork ID", Short: "Start copies of an instance and print their IDs", Args: cobra.ExactArgs(1),
		Long:    "Start copies of an instance, wait until they run, and print their IDs. They get its files, but not its processes.",
		Example: "  skerry instance fork in_01... --count 8 --label run=7",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if req.InstanceId, req.WaitMs = args[0], w.firstWait(); req.Count == 0 {
				return errors.New("--count: must be at least 1")
			}
			res, err := startWork(cmd.Context(), a, "copies", "instance list", c.Instances.ForkInstance, req)
			if err != nil {
				return err
			}
			ctx, cancel := w.limit(cmd.Context())
			defer cancel()
			return w.finish(ctx, c, res.Msg.Instances, func() any { return res.Msg })
		}),
	}
	w.register(c)
	c.Flags().Uint32Var(&req.Count, "count", 1, "number of copies, at most 256")
	c.Flags().StringVar(&req.Runner, "runner", "", "runner of the copies (default: the instance's, while it has capacity)")
	pairsFlag(c, &req.Labels, "label", "label to add to the instance's")
	secondsFlag(c, &req.TimeoutS, "stop after this time unless they are renewed (default: the instance's timeout)")
	c.Flags().StringVar(&req.IdempotencyKey, "idempotency-key", "", "fork at most once for this key")
	return c
}

// startWait waits for starting instances.
type startWait struct {
	app        *app
	most       time.Duration
	background bool
	healthy    bool
	shown      string
}

func (w *startWait) register(c *cobra.Command) {
	c.Flags().DurationVar(&w.most, "wait", 0, "maximum time to wait; then skerry exits with 124 and the start continues, or fails if it is still in the queue (default: unlimited)")
	c.Flags().BoolVar(&w.background, "background", false, "do not wait")
	w.healthyFlag(c)
	c.MarkFlagsMutuallyExclusive("background", "wait-healthy")
}

func (w *startWait) healthyFlag(c *cobra.Command) {
	c.Flags().BoolVar(&w.healthy, "wait-healthy", false, "also wait until the health check passes; fail if the instance becomes unhealthy or stops")
}

func (w *startWait) firstWait() *uint32 {
	if w.background {
		return new(uint32(0))
	}
	if w.most > 0 { // with 0, a start that lacks chips would wait on one runner
		return new(uint32(1))
	}
	return new(waitMS(tellAfter))
}

// create repeats a start while it waits in the coordinator's queue, where its key keeps its place.
func (w *startWait) create(ctx context.Context, c *client.Client, req *skerryv1.StartInstanceRequest) (in *skerryv1.Instance, err error) {
	ownKey := req.IdempotencyKey == ""
	if ownKey {
		req.IdempotencyKey, req.FirstUse = "start."+rand.Text(), true
	}
	repeats := false // during an outage
	waiting := func(reason error) {
		repeats = true
		w.reportRefusal(req, reason)
	}
	queue := instanceio.Queue{API: skerryv1connect.NewStartQueueServiceClient(c.Connection()), Refresh: 5 * time.Second}
	_ = queue.Do(instanceio.WithPatience(ctx, time.Minute), waiting, func() error { // err has the last result
		in, err = w.attempt(ctx, c, req)
		// The user does not know this key, so only a repetition here can find the instance of a lost response.
		if ownKey && responseLost(err) {
			repeats = true
		}
		outlastsOutage := repeats && instanceio.IsOutage(err)
		if w.waitsAfter(err) || outlastsOutage {
			return err
		}
		return nil
	})
	if w.waitsAfter(err) { // an interrupt or --wait has ended the wait
		return nil, fmt.Errorf("stopped waiting, and started no instance: %w", err)
	}
	return in, err
}

// responseLost reports whether a call has failed after it may have taken effect.
func responseLost(err error) bool {
	return err != nil && (display.ConnectionLost(err) || problem.Of(err).GetReason() == problem.OutcomeUnknown)
}

// waitsAfter is true for a pilot even with --background, because no instance exists yet.
func (w *startWait) waitsAfter(err error) bool {
	return problem.Of(err).GetReason() == problem.WaitingForPilot || !w.background && instanceio.LacksCapacity(err)
}

func (w *startWait) reportRefusal(req *skerryv1.StartInstanceRequest, err error) {
	switch p := problem.Of(err); {
	case p.GetReason() == problem.WaitingForPilot:
		w.report(strings.TrimSuffix("waiting for a pilot of pool "+req.Runner, " of pool "))
	case instanceio.LacksCapacity(err):
		w.report("waiting for capacity: " + p.GetLimit())
	default:
		w.report(instanceio.WaitReason(err))
	}
}

func (w *startWait) attempt(ctx context.Context, c *client.Client, req *skerryv1.StartInstanceRequest) (*skerryv1.Instance, error) {
	defer instanceio.WatchPull(ctx, c.Images, req.Spec.GetImage(), w.report)() // the call itself waits for a pilot's image
	res, err := startWork(ctx, w.app, "instance", "instance list", c.Instances.StartInstance, req)
	if err != nil {
		req.FirstUse = req.FirstUse && instanceio.StartedNothing(err)
		return nil, err
	}
	return res.Msg.Instance, nil
}

// limit applies --wait. It sets no deadline, because the server would see that pass first.
func (w *startWait) limit(ctx context.Context) (context.Context, func()) {
	if w.most <= 0 {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(w.most, func() { cancel(context.DeadlineExceeded) })
	return ctx, func() { timer.Stop(); cancel(nil) }
}

// report shows what a start waits for, whenever that changes.
func (w *startWait) report(detail string) {
	if detail != w.shown && !w.app.json {
		w.shown = detail
		_, _ = fmt.Fprintf(w.app.stderr, "skerry: %s\n", display.OneLine(detail))
	}
}

// await returns no record if the wait itself failed.
func (w *startWait) await(ctx context.Context, c *client.Client, in *skerryv1.Instance) (*skerryv1.Instance, error) {
	err := instanceio.Started(in)
	if !w.background {
		in, err = instanceio.Await(ctx, c.Instances, in, w.report)
	}
	switch {
	case in == nil:
		return nil, err
	case !w.healthy && instanceio.MainRan(ctx, c.Executions, in):
		w.report("the main process has already ended with exit code " + instanceio.ExitText(in) + "; see: skerry instance logs " + in.Id)
	case err != nil:
		return in, client.CheckInstance(ctx, c.Executions, in)
	case w.healthy && in.Health == nil:
		w.report("the instance has no health check to wait for; --health-cmd of instance start sets one")
	case w.healthy:
		w.report("waiting for the health check")
		return c.WaitHealthy(ctx, in.Id)
	}
	return in, nil
}

// finish waits for the instances and updates them in place. It prints the IDs of those
// that have not failed, or the response.
func (w *startWait) finish(ctx context.Context, c *client.Client, all []*skerryv1.Instance, response func() any) error {
	var ids string
	var failures []error
	var starting []string
	for i, in := range all {
		now, err := w.await(ctx, c, in)
		switch {
		case now != nil:
			all[i] = now
		case ctx.Err() != nil:
			starting, err = append(starting, in.Id), nil
		default:
			err = fmt.Errorf("instance %s was created, but waiting for it failed: %w", in.Id, err)
		}
		if err != nil {
			failures = append(failures, err)
		}
		if err == nil || all[i].State != skerryv1.InstanceFailed && (w.healthy || in.Spec.GetMain() != nil) { // it is kept for inspection
			ids += in.Id + "\n"
		}
	}
	if err := errors.Join(w.app.report(response(), "%s", ids), w.app.failAll(failures)); err != nil || len(starting) == 0 {
		return err
	}
	if len(all) == 1 {
		return &exitError{code: exitStillRunning, err: fmt.Errorf("instance %s is still starting; see: skerry instance show %[1]s", starting[0])}
	}
	return &exitError{code: exitStillRunning, err: fmt.Errorf("%d of %d instances are still starting; see: skerry instance list", len(starting), len(all))}
}
