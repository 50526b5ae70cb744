package imagebuild

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// cleanupTime limits the calls that must be made even after a build was cancelled.
const cleanupTime = 30 * time.Second

// machine is the instance of one step, whose files root reads and writes.
type machine struct {
	instanceio.Files
	// network is the policy that applies.
	network string
}

func (b *Builder) instances() skerryv1connect.InstanceServiceClient {
	return skerryv1connect.NewInstanceServiceClient(b.API.Connection())
}

// inMachine completes spec, calls use with a new instance, and deletes that. If this process
// dies, the instance is deleted at its timeout.
func (b *Builder) inMachine(ctx context.Context, spec *skerryv1.InstanceSpec, use func(machine) error) (err error) {
	shown, began := "", time.Now()
	report := func(detail string) {
		if detail != shown && time.Since(began) > time.Second {
			shown = detail
			b.Report(detail)
		}
	}
	spec.TimeoutS, spec.User, spec.Workdir = cmp.Or(uint32(b.Lease.Seconds()), b.TimeoutS), "0", "/"
	spec.Ephemeral, spec.Labels = true, map[string]string{"build": "step"}
	in, err := instanceio.Create(ctx, b.instances(), &skerryv1.StartInstanceRequest{Runner: b.Runner, WaitMs: new(uint32(0)), Spec: spec}, report)
	if err != nil {
		return err
	}
	defer b.renew(ctx, in.Id)()
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
		defer cancel()
		_, left := b.instances().DeleteInstance(ctx, connect.NewRequest(&skerryv1.DeleteInstanceRequest{InstanceId: in.Id}))
		if left != nil && connect.CodeOf(left) != connect.CodeNotFound {
			b.Report(fmt.Sprintf("instance %s stays until its timeout: %v", in.Id, left))
		}
	}()
	if _, err := instanceio.Await(ctx, b.instances(), in, report); err != nil {
		return err
	}
	return use(machine{instanceio.Files{API: instanceio.FilesAPI(b.API.Connection()), Instance: in.Id}, cmp.Or(in.GetSpec().GetNetwork(), skerryv1.NetworkNone)})
}

// renew extends an instance's lease until stop is called. If that keeps failing, the instance
// ends, and the step reports it.
func (b *Builder) renew(ctx context.Context, instance string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for b.Lease > 0 && pause.For(ctx, b.Lease/6) {
			_, _ = b.instances().UpdateInstance(ctx, connect.NewRequest(&skerryv1.UpdateInstanceRequest{InstanceId: instance, TimeoutS: uint32(b.Lease.Seconds())}))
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
		o, err := m.owner(ctx, d.User)
		if err == nil {
			err = m.unpack(ctx, func(w *tar.Writer) error { return o.addDirectory(w, d.Path) })
		}
		if err != nil {
			return fmt.Errorf("create the working directory %s: %w", d.Path, err)
		}
	}
	return nil
}

type owner struct{ uid, gid int }

// addDirectory adds a directory with its parents. Unpacking leaves existing ones unchanged.
func (o owner) addDirectory(w *tar.Writer, dir string) error {
	if dir == "/" {
		return nil
	}
	if err := o.addDirectory(w, path.Dir(dir)); err != nil {
		return err
	}
	return w.WriteHeader(&tar.Header{Typeflag: tar.TypeDir, Name: dir, Mode: 0o755, Uid: o.uid, Gid: o.gid, ModTime: time.Now()})
}

// owner resolves USER or USER:GROUP. Without a group, a name has its primary group, and a
// number the group of that number.
func (m machine) owner(ctx context.Context, spec string) (o owner, err error) {
	user, group, _ := strings.Cut(spec, ":")
	if o.uid, o.gid, err = m.lookUp(ctx, "/etc/passwd", cmp.Or(user, "0")); err == nil && group != "" {
		o.gid, _, err = m.lookUp(ctx, "/etc/group", group)
	}
	return o, err
}

// lookUp returns the third and fourth field of a name's entry.
func (m machine) lookUp(ctx context.Context, file, name string) (id, group int, _ error) {
	if n, err := strconv.ParseUint(name, 10, 16); err == nil || name == "root" {
		return int(n), int(n), nil
	}
	fields, err := m.entry(ctx, file, name)
	if fields == nil {
		return 0, 0, cmp.Or(err, fmt.Errorf("%q is neither in the image's %s nor a number up to 65535", name, file))
	}
	group, _ = strconv.Atoi(fields[3]) // in /etc/group, these are members
	id, err = strconv.Atoi(fields[2])
	return id, group, err
}

// entry returns the fields of a name's or an id's line in /etc/passwd or /etc/group, or nil.
func (m machine) entry(ctx context.Context, file, name string) ([]string, error) {
	content, err := m.Open(ctx, file, false)
	if connect.CodeOf(err) == connect.CodeNotFound {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	defer func() { _ = content.Close() }()
	table, err := io.ReadAll(io.LimitReader(content, 16<<20))
	for line := range strings.Lines(string(table)) {
		if fields := strings.Split(line, ":"); err == nil && len(fields) > 3 && (fields[0] == name || fields[2] == name) {
			return fields, nil
		}
	}
	return nil, err
}
