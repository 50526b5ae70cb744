package files

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"connectrpc.com/connect"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/linux/bindcopy"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// remote is the runner's side of a replica. bindcopy.Volume describes the methods.
type remote interface {
	Identify(ctx context.Context) (bindcopy.Identity, error)
	List(ctx context.Context, tops []string, visit func(bindcopy.Entry) error) error
	Fetch(ctx context.Context, names []string, visit bindcopy.Visitor) error
	Apply(ctx context.Context, changes func(add bindcopy.Visitor) error) error
}

func (s *Store) overAPI(u user, m mount) remote {
	f := instanceio.Files{API: s.cfg.API, Instance: u.Instance}
	if u.InLayer {
		f.AsRoot = true
		return inLayer{f, m}
	}
	return inVolume{f, m.Volume}
}

// inVolume is a replica that an instance mounts.
type inVolume struct {
	files  instanceio.Files
	volume string
}

func (v inVolume) query(ctx context.Context, q *skerryv1.CopyQuery, read func(io.Reader) error) error {
	q.Volume = v.volume
	stream, err := v.files.Download(ctx, &skerryv1.DownloadInstanceFileRequest{InstanceId: v.files.Instance, Copy: q})
	if err != nil {
		return err
	}
	defer stream.Close()
	return read(stream)
}

// queryAll keeps each request below the limit of common proxies.
func (v inVolume) queryAll(ctx context.Context, names []string, content bool, read func(io.Reader) error) error {
	const maxRequest = 256 << 10
	for len(names) > 0 {
		q := &skerryv1.CopyQuery{Content: content}
		for size := 0; len(names) > 0 && size < maxRequest; names = names[1:] {
			q.Paths = append(q.Paths, []byte(names[0]))
			size += len(names[0])
		}
		if err := v.query(ctx, q, read); err != nil {
			return err
		}
	}
	return nil
}

func (v inVolume) Identify(ctx context.Context) (identity bindcopy.Identity, err error) {
	err = v.query(ctx, &skerryv1.CopyQuery{}, func(r io.Reader) error {
		data, err := io.ReadAll(io.LimitReader(r, 1<<10))
		if err != nil {
			return err
		}
		return json.Unmarshal(data, &identity)
	})
	if err == nil && (identity.ID == "" || strings.ContainsAny(identity.ID, `/\`)) { // it names a file
		err = fmt.Errorf("the runner sent the invalid ID %.64q", identity.ID)
	}
	return identity, err
}

func (v inVolume) List(ctx context.Context, tops []string, visit func(bindcopy.Entry) error) error {
	return v.queryAll(ctx, tops, false, func(r io.Reader) error { return bindcopy.ReadListing(r, visit) })
}

func (v inVolume) Fetch(ctx context.Context, names []string, visit bindcopy.Visitor) error {
	return v.queryAll(ctx, names, true, func(r io.Reader) error { return bindcopy.Read(r, visit) })
}

func (v inVolume) Apply(ctx context.Context, changes func(bindcopy.Visitor) error) error {
	stream := instanceio.Pipe(func(w io.Writer) error {
		out := bufio.NewWriterSize(w, 64<<10)
		if err := changes(bindcopy.Writer(out)); err != nil {
			return err
		}
		return out.Flush()
	})
	defer stream.Close()
	_, err := v.files.Write(ctx, &skerryv1.WriteInstanceFileRequest{Copy: v.volume}, stream)
	if connect.CodeOf(err) == connect.CodeAlreadyExists {
		return fmt.Errorf("a file of a bind mount: %w", errMoving)
	}
	return err
}
