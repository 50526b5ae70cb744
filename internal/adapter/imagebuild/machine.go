package imagebuild

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/ending"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// cleanupTime limits the calls that must be made even after a build was cancelled.
const cleanupTime = 30 * time.Second

// roomPatience is how long a step waits for capacity on one runner, if it may move to another.
const roomPatience = 10 * time.Second

// errNoRoom means that a runner stays full, or is a pilot that ends before an instance's timeout.
var errNoRoom = errors.New("the runner lacks the capacity or the time for the step")

// machine is the instance of one step, whose files root reads and writes.
type machine struct {
	instanceio.Files
	// network is the policy that applies.
	network string
	report  func(string)
	runner  string
	// endsEarly is set if the runner is a pilot that ends before the instance's timeout.
	endsEarly bool
}

func (b *Builder) instances() skerryv1connect.InstanceServiceClient {
	return skerryv1connect.NewInstanceServiceClient(b.API.Connection())
}

// inMachine completes spec, calls use with a new instance, and deletes that. If this process
// dies, the instance is deleted at its timeout.
func (b *Builder) inMachine(ctx context.Context, spec *skerryv1.InstanceSpec, use func(machine) error) error {
	return b.inMachineWith(ctx, machineOptions{}, spec, use)
}

type machineOptions struct {
	// runner replaces the builder's, unless it is empty.
	runner string
	// keep leaves the instance to the caller if use succeeds. It is not deleted when it stops.
	keep bool
	// lease replaces the builder's, unless it is 0.
	lease time.Duration
}

func (b *Builder) inMachineWith(ctx context.Context, o machineOptions, spec *skerryv1.InstanceSpec, use func(machine) error) error {
	lease := cmp.Or(o.lease, b.Lease)
	spec.Ephemeral = !o.keep
	req := &skerryv1.StartInstanceRequest{Runner: cmp.Or(o.runner, b.Runner), WaitMs: new(uint32(0)), Spec: spec, IdempotencyKey: "build." + rand.Text(), FirstUse: true}
	err := b.tryMachine(ctx, req, lease, use)
	if failed, ok := errors.AsType[*instanceio.NotStartedError](err); ok && ending.Replaceable(failed.Instance) && failed.Instance.IdempotencyKey == req.IdempotencyKey {
		req.WaitMs, req.FirstUse = new(uint32(30_000)), false // the coordinator tries other runners while it waits
		return b.tryMachine(ctx, req, lease, use)
	}
	return err
}

func (b *Builder) tryMachine(ctx context.Context, req *skerryv1.StartInstanceRequest, lease time.Duration, use func(machine) error) (err error) {
	spec := req.Spec
	shown, began := "", time.Now()
	report := func(detail string) {
		if detail != shown && time.Since(began) > time.Second {
			shown = detail
			b.Report(detail)
		}
	}
	spec.TimeoutS, spec.User, spec.Workdir = cmp.Or(uint32(lease.Seconds()), b.TimeoutS), "0", "/"
	labels := map[string]string{"build": "step"}
	maps.Copy(labels, b.Labels)
	maps.Copy(labels, spec.Labels)
	spec.Labels = labels
	optional := instanceio.Optional{"dockerDefaults": "Docker's default variables"}
	warn := func(text string) { b.Report("warning: " + text) }
	mayMove := b.cacheMounts != nil && b.cacheMounts.mayMove && req.Runner != b.Runner
	starting, giveUp := context.WithCancel(ctx)
	defer giveUp()
	refused := func(detail string) {
		report(detail)
		if mayMove && time.Since(began) > roomPatience {
			giveUp()
		}
	}
	in, err := outlast(starting, b, func() (*skerryv1.Instance, error) {
		in, err := optional.Create(starting, finishedStarts{b.instances()}, req, refused, warn)
		req.FirstUse = req.FirstUse && instanceio.StartedNothing(err)
		return in, err
	})
	if mayMove && instanceio.LacksCapacity(err) {
		return errNoRoom
	}
	if err != nil {
		return err
	}
	defer b.renew(ctx, in.Id, lease)()
	defer func() {
		if err == nil && !spec.Ephemeral {
			return
		}
		if left := b.deleteInstance(ctx, in.Id); left != nil {
			b.Report(fmt.Sprintf("instance %s stays until its timeout: %v", in.Id, left))
		}
	}()
	running, err := instanceio.Await(ctx, b.instances(), in, report)
	if err != nil {
		return err
	}
	endsEarly := running.PilotEnds != nil
	if mayMove && endsEarly && spec.TimeoutS > 0 { // the cluster checks this only if it chooses the pilot
		return errNoRoom
	}
	b.noteEmulation(running)
	return use(machine{b.filesOf(in.Id), cmp.Or(in.GetSpec().GetNetwork(), skerryv1.NetworkNone), b.Report, in.Runner, endsEarly})
}

// startGrace is how long a cancelled build waits for the response to a start.
const startGrace = 5 * time.Second

// finishedStarts lets a start that was sent finish after its context has ended. The
// runner may have made the instance, and the build needs the response to delete it.
type finishedStarts struct {
	skerryv1connect.InstanceServiceClient
}

func (f finishedStarts) StartInstance(ctx context.Context, req *connect.Request[skerryv1.StartInstanceRequest]) (*connect.Response[skerryv1.StartInstanceResponse], error) {
	if ctx.Err() != nil {
		return f.InstanceServiceClient.StartInstance(ctx, req) // it fails as any cancelled call does
	}
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() {
		pause.For(lasting, startGrace)
		cancel()
	})
	defer stop()
	return f.InstanceServiceClient.StartInstance(lasting, req)
}

// deleteInstance also works after ctx has ended, but then makes only one attempt.
func (b *Builder) deleteInstance(ctx context.Context, id string) error {
	retrying, stopRetrying := context.WithTimeout(ctx, cleanupTime)
	defer stopRetrying()
	if b.cleanupFailed { // a step can have five instances on a dead runner, and must not wait for each
		stopRetrying()
	}
	_, err := outlast(retrying, b, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
		defer cancel()
		return b.instances().DeleteInstance(ctx, connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: id}))
	})
	b.cleanupFailed = err != nil && instanceio.IsOutage(err)
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil
	}
	return err
}

// renew extends an instance's lease until stop is called. If that keeps failing, the instance
// ends, and the step reports it. A lease of 0 is not renewed.
func (b *Builder) renew(ctx context.Context, instance string, lease time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for lease > 0 && pause.For(ctx, lease/6) {
			_, _ = b.instances().UpdateInstance(ctx, connect.NewRequest(&skerryv1.UpdateInstanceRequest{InstanceId: instance, TimeoutS: uint32(lease.Seconds())}))
		}
	})
	return func() {
		cancel()
		renewing.Wait()
	}
}

// unpack writes the entries that fill adds. Their names are absolute paths.
func (m machine) unpack(ctx context.Context, fill func(*tar.Writer) error) error {
	archive := instanceio.Pipe(func(out io.Writer) error {
		w := tar.NewWriter(out)
		if err := fill(w); err != nil {
			return err
		}
		return w.Close()
	})
	defer func() { _ = archive.Close() }()
	_, err := m.Write(ctx, &skerryv1.WriteInstanceFileRequest{Path: "/", Archive: true}, archive)
	return err
}

func (m machine) makeDirectories(ctx context.Context, all []directory) error {
	for _, d := range all {
		if err := m.makeDirectory(ctx, d); err != nil {
			return fmt.Errorf("create the working directory %s: %w", d.Path, err)
		}
	}
	return nil
}

func (m machine) makeDirectory(ctx context.Context, d directory) error {
	if exists, err := m.isDirectory(ctx, d.Path); err != nil || exists {
		return err
	}
	o, err := m.owner(ctx, d.User, true)
	if err != nil {
		return err
	}
	name, err := m.followLinks(ctx, d.Path)
	if err != nil {
		return err
	}
	return m.unpack(ctx, func(w *tar.Writer) error { return o.addDirectory(w, name, 0o755) })
}
