// Package debugbundle collects what a maintainer needs to diagnose a cluster. The
// daemons redact their own files, so credentials never leave their hosts.
package debugbundle

import (
	"archive/tar"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/telemetry/mask"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

const (
	callTimeout   = 90 * time.Second
	maxConcurrent = 8
)

// Summary is summary.json.
type Summary struct {
	Created time.Time `json:"created"`
	// Client is the version and platform of the program that wrote the bundle.
	Client  string    `json:"client"`
	Files   int       `json:"files"`
	Missing []Missing `json:"missing"`
}

// Missing is a file or daemon that could not be collected.
type Missing struct {
	Name   string `json:"name"`
	Reason string `json:"reason"`
}

type bundle struct {
	mu      sync.Mutex
	archive *tar.Writer
	summary Summary
	err     error // the first write error
}

// Write writes a .tar.gz with the named daemons, or all. It fails if the daemons cannot
// be listed; any other part that is unavailable is noted in the summary.
func Write(ctx context.Context, out io.Writer, c *client.Client, version string, names []string) (Summary, error) {
	service := skerryv1connect.NewDaemonServiceClient(c.Connection())
	list, err := service.ListDaemons(ctx, connect.NewRequest(&skerryv1.ListDaemonsRequest{Names: names}))
	if err != nil {
		return Summary{}, err
	}
	compressed := gzip.NewWriter(out)
	b := &bundle{archive: tar.NewWriter(compressed),
		summary: Summary{Created: time.Now().UTC(), Client: version + " " + runtime.GOOS + "/" + runtime.GOARCH, Missing: []Missing{}}}
	b.addMessage("daemons.json", list.Msg)
	addCall(ctx, b, "cluster.json", c.Cluster.GetClusterStatus)
	addCall(ctx, b, "runners.json", c.Runners.ListRunners)
	addCall(ctx, b, "snapshots.json", service.ListScheduledSnapshots)
	var group errgroup.Group
	group.SetLimit(maxConcurrent)
	for _, d := range list.Msg.GetDaemons() {
		group.Go(func() error {
			b.addDaemon(ctx, service, d)
			return ctx.Err()
		})
	}
	if err := group.Wait(); err != nil {
		return Summary{}, err
	}
	slices.SortFunc(b.summary.Missing, func(x, y Missing) int { return cmp.Compare(x.Name, y.Name) })
	summary := b.summary
	summary.Files++
	text, err := json.MarshalIndent(summary, "", "  ")
	b.add("summary.json", text)
	return summary, cmp.Or(err, b.err, b.archive.Close(), compressed.Close())
}

func addCall[Req, Res any](ctx context.Context, b *bundle, name string, method func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error)) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	res, err := method(ctx, connect.NewRequest(new(Req)))
	if err != nil {
		b.miss(name, err)
		return
	}
	message, _ := res.Any().(proto.Message)
	b.addMessage(name, message)
}

// fileName is what a daemon may name a file, so that it cannot escape its directory.
var fileName = lazyre.New(`^\w[\w.-]{0,63}$`)

func (b *bundle) addDaemon(ctx context.Context, service skerryv1connect.DaemonServiceClient, d *skerryv1.Daemon) {
	name := d.GetKind() + "/" + d.GetName()
	if d.GetProblem() != "" {
		b.miss(name, errors.New(d.GetProblem()))
		return
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	res, err := service.GetDiagnostics(ctx, connect.NewRequest(&skerryv1.GetDiagnosticsRequest{Name: name}))
	if err == nil && res.Msg.GetDaemon().GetProblem() != "" {
		err = errors.New(res.Msg.GetDaemon().GetProblem())
	}
	if err != nil {
		b.miss(name, err)
		return
	}
	for _, file := range slices.Sorted(maps.Keys(res.Msg.GetFiles())) {
		if fileName.MatchString(file) {
			b.add(name+"/"+file, []byte(res.Msg.GetFiles()[file]))
		}
	}
}

func (b *bundle) addMessage(name string, m proto.Message) {
	text, err := wire.MarshalJSON(m)
	var value any
	if err == nil {
		err = json.Unmarshal(text, &value)
	}
	if err == nil {
		text, err = json.MarshalIndent(masked("", value), "", "  ")
	}
	if err != nil {
		b.miss(name, err)
		return
	}
	b.add(name, text)
}

// masked hides credentials in operators' text, such as labels and the reason for a cordon.
func masked(key string, value any) any {
	switch v := value.(type) {
	case string:
		return mask.Attr(nil, slog.String(key, v)).Value.String()
	case []any:
		for i := range v {
			v[i] = masked(key, v[i])
		}
	case map[string]any:
		for k := range v {
			v[k] = masked(k, v[k])
		}
	}
	return value
}

func (b *bundle) add(name string, text []byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.err == nil {
		b.err = b.archive.WriteHeader(&tar.Header{Name: "skerry-debug/" + name, Mode: 0o600, Size: int64(len(text)), ModTime: b.summary.Created.Truncate(time.Second)})
	}
	if b.err == nil {
		_, b.err = b.archive.Write(text)
	}
	b.summary.Files++
}

func (b *bundle) miss(name string, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.summary.Missing = append(b.summary.Missing, Missing{name, mask.Text(err.Error())})
}
