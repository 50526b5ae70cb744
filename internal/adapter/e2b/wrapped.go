package e2b

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"skerry.internal/internal/adapter/e2b/internal/access"
	"skerry.internal/internal/adapter/e2b/internal/protocol"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/api/bearer"
	"skerry.internal/internal/api/origin"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Variables lead the SDKs to the listener, with its own token.
func (l *Listener) Variables() map[string]string {
	all := map[string]string{"E2B_API_URL": l.URL, "E2B_SANDBOX_URL": l.URL, "E2B_API_KEY": Key(l.token)}
	for _, name := range []string{"E2B_ACCESS_TOKEN", "E2B_DEBUG"} { // they are for another service
		if os.Getenv(name) != "" {
			all[name] = ""
		}
	}
	// A login node's proxy would get the key, and could not reach the listener.
	if cmp.Or(os.Getenv("http_proxy"), os.Getenv("HTTP_PROXY"), os.Getenv("all_proxy"), os.Getenv("ALL_PROXY")) != "" {
		host, _, _ := net.SplitHostPort(l.socket.Addr().String())
		if others := cmp.Or(os.Getenv("no_proxy"), os.Getenv("NO_PROXY")); others != "*" {
			all["no_proxy"] = strings.TrimPrefix(others+","+host, ",")
			all["NO_PROXY"] = all["no_proxy"]
		}
	}
	return all
}

// CleanUp stops serving, and deletes the sandboxes of Config.Run, which must be set. Templates and snapshots stay.
// Call it before the context of Serve ends.
func (l *Listener) CleanUp(ctx context.Context) error {
	if l.run == "" {
		return errors.New("the listener wraps no command")
	}
	ctx = bearer.With(origin.With(ctx, origin.Origin{Via: origin.E2B}), l.token)
	_ = l.server.Close()
	// A request whose client has left may still start a sandbox, or report a fault.
	limit := time.Now().Add(instanceio.PatienceOf(ctx).Limit())
	for l.router.inFlight.Load() > 0 && time.Now().Before(limit) && pause.For(ctx, 10*time.Millisecond) {
		continue
	}
	err := l.deleteSandboxes(ctx)
	return errors.Join(err, l.faults.Flush(ctx))
}

// deleteSandboxes waits only for the unreachable runners that are known to have some.
func (l *Listener) deleteSandboxes(ctx context.Context) error {
	listed, err := instanceio.Retry(ctx, func(bool) ([]*skerryv1.Instance, error) {
		return access.List(ctx, l.api, &skerryv1.ListInstancesRequest{Labels: instanceio.RunLabels(l.run)})
	})
	if err != nil {
		return err
	}
	ids := l.router.monitor.OfRun(l.run)
	for _, in := range listed {
		ids = append(ids, in.Id)
	}
	slices.Sort(ids)
	var deletions errgroup.Group
	deletions.SetLimit(64)
	for _, id := range slices.Compact(ids) {
		deletions.Go(func() error {
			if _, err := instanceio.Call(ctx, l.api.Instances.DeleteInstance, &skerryv1.DeleteInstanceRequest{InstanceId: id}); !protocol.Gone(err) {
				return err
			}
			return nil
		})
	}
	return deletions.Wait()
}
