package imagebuild

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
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

// inMachine calls use with a new instance, and deletes that. If this process dies, the
// instance is deleted at its timeout.
func (b *Builder) inMachine(ctx context.Context, image, network string, use func(machine) error) (err error) {
	shown, began := "", time.Now()
	report := func(detail string) {
		if detail != shown && time.Since(began) > time.Second {
			shown = detail
			b.Report(detail)
		}
	}
	in, err := instanceio.Create(ctx, b.instances(), &skerryv1.StartInstanceRequest{Runner: b.Runner, WaitMs: new(uint32(0)),
		Spec: &skerryv1.InstanceSpec{Image: image, Network: network, TimeoutS: b.TimeoutS, User: "0", Workdir: "/", Ephemeral: true, Labels: map[string]string{"build": "step"}}}, report)
	if err != nil {
		return err
	}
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
	missing := fmt.Errorf("%q is neither in the image's %s nor a number up to 65535", name, file)
	content, err := m.Open(ctx, file, false)
	if connect.CodeOf(err) == connect.CodeNotFound {
		return 0, 0, missing
	} else if err != nil {
		return 0, 0, err
	}
	defer func() { _ = content.Close() }()
	table, err := io.ReadAll(io.LimitReader(content, 16<<20))
	for line := range strings.Lines(string(table)) {
		if fields := strings.Split(line, ":"); len(fields) > 3 && fields[0] == name {
			group, _ = strconv.Atoi(fields[3]) // in /etc/group, these are members
			id, bad := strconv.Atoi(fields[2])
			return id, group, errors.Join(err, bad)
		}
	}
	return 0, 0, cmp.Or(err, missing)
}
