// Package daemons lets admins inspect and reload all coordinators and runners.
package daemons

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/proto/link"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

const (
	// slowTimeout covers a reload with its trial sandbox, or collecting diagnostics.
	slowTimeout   = time.Minute
	maxConcurrent = 256
	maxNames      = 10_000
)

// Service implements skerry.v1.DaemonService on the leader.
type Service struct {
	Store statestore.Store
	Links links.Directory
	// Peers reaches the other coordinators.
	Peers connect.HTTPClient
	// Name and Self are this coordinator.
	Name string
	Self rpc.DaemonControlServiceClient
}

type target struct {
	kind, name string
	endpoint   string // of a coordinator
}

func (t target) matches(name string) bool {
	return name == t.name || name == t.kind+"/"+t.name || name == t.kind+"/"
}

// targets returns the named daemons, or all of them.
func (s *Service) targets(field string, names []string) ([]target, error) {
	if len(names) > maxNames {
		return nil, problem.Limit(field, fmt.Sprintf("%d names", maxNames), "omit the names to select all daemons")
	}
	view := s.Store.Read()
	all := []target{{kind: "coordinator", name: s.Name}}
	for _, m := range view.Members() {
		if m.GetName() != s.Name && m.GetRemoved() == nil {
			all = append(all, target{"coordinator", m.GetName(), m.GetEndpoint()})
		}
	}
	for _, r := range view.Runners() {
		all = append(all, target{kind: "runner", name: r.GetName()})
	}
	for _, name := range names {
		if name != "runner/" && !slices.ContainsFunc(all, func(t target) bool { return t.matches(name) }) {
			missing := problem.Missing(field, "no coordinator or runner is named %.80q", name)
			missing.Remedy = "use a name from skerry daemon list"
			return nil, missing
		}
	}
	slices.SortFunc(all, func(a, b target) int { return strings.Compare(a.kind+a.name, b.kind+b.name) })
	return slices.DeleteFunc(all, func(t target) bool { return len(names) > 0 && !slices.ContainsFunc(names, t.matches) }), nil
}

func (s *Service) call(ctx context.Context, t target, req *skerryv1.ReportDaemonRequest) (*connect.Response[skerryv1.ReportDaemonResponse], error) {
	timeout := links.AskTimeout
	if req.GetReload() || req.GetDiagnostics() {
		timeout = slowTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	client := s.Self
	if t.kind == "runner" {
		l := s.Links.Get(t.name)
		if l == nil {
			return nil, errors.New("the runner is not connected")
		}
		client = rpc.NewDaemonControlServiceClient(l.Conn, link.BaseURL, wire.ClientOptions()...)
	} else if t.name != s.Name {
		client = rpc.NewDaemonControlServiceClient(s.Peers, t.endpoint, wire.ClientOptions()...)
	}
	return client.ReportDaemon(ctx, connect.NewRequest(req))
}

// ask returns one report per target. A daemon that fails has a problem in its report.
func (s *Service) ask(ctx context.Context, targets []target, req *skerryv1.ReportDaemonRequest) []*skerryv1.ReportDaemonResponse {
	reports := make([]*skerryv1.ReportDaemonResponse, len(targets))
	task.Each(targets, maxConcurrent, func(i int, t target) {
		report := &skerryv1.ReportDaemonResponse{Daemon: &skerryv1.Daemon{}}
		switch res, err := s.call(ctx, t, req); {
		case err == nil && res.Msg.GetDaemon() != nil:
			report = res.Msg
		case err == nil, connect.CodeOf(err) == connect.CodeUnimplemented:
			report.Daemon.Problem = "this version does not support the call; upgrade the daemon"
		default:
			report.Daemon.Problem = strings.ToValidUTF8(fmt.Sprintf("%.300s", err), "?")
		}
		report.Daemon.Kind, report.Daemon.Name = t.kind, t.name
		reports[i] = report
	})
	return reports
}

func (s *Service) daemons(ctx context.Context, names []string, req *skerryv1.ReportDaemonRequest) (out []*skerryv1.Daemon, err error) {
	targets, err := s.targets("names", names)
	for _, report := range s.ask(ctx, targets, req) {
		out = append(out, report.GetDaemon())
	}
	return out, err
}

// ListDaemons implements DaemonServiceHandler.
func (s *Service) ListDaemons(ctx context.Context, req *connect.Request[skerryv1.ListDaemonsRequest]) (*connect.Response[skerryv1.ListDaemonsResponse], error) {
	list, err := s.daemons(ctx, req.Msg.GetNames(), &skerryv1.ReportDaemonRequest{})
	return connect.NewResponse(&skerryv1.ListDaemonsResponse{Daemons: list}), err
}

// ReloadDaemons implements DaemonServiceHandler.
func (s *Service) ReloadDaemons(ctx context.Context, req *connect.Request[skerryv1.ReloadDaemonsRequest]) (*connect.Response[skerryv1.ReloadDaemonsResponse], error) {
	list, err := s.daemons(ctx, req.Msg.GetNames(), &skerryv1.ReportDaemonRequest{Reload: true})
	return connect.NewResponse(&skerryv1.ReloadDaemonsResponse{Daemons: list}), err
}

// GetDiagnostics implements DaemonServiceHandler.
func (s *Service) GetDiagnostics(ctx context.Context, req *connect.Request[skerryv1.GetDiagnosticsRequest]) (*connect.Response[skerryv1.GetDiagnosticsResponse], error) {
	targets, err := s.targets("name", []string{req.Msg.GetName()})
	if err != nil {
		return nil, err
	}
	if len(targets) != 1 {
		return nil, problem.Invalid("name", "use coordinator/NAME or runner/NAME", "matches %d daemons", len(targets))
	}
	report := s.ask(ctx, targets, &skerryv1.ReportDaemonRequest{Diagnostics: true})[0]
	return connect.NewResponse(&skerryv1.GetDiagnosticsResponse{Daemon: report.GetDaemon(), Files: report.GetFiles()}), nil
}

// ListScheduledSnapshots implements DaemonServiceHandler.
func (s *Service) ListScheduledSnapshots(ctx context.Context, _ *connect.Request[skerryv1.ListScheduledSnapshotsRequest]) (*connect.Response[skerryv1.ListScheduledSnapshotsResponse], error) {
	targets, err := s.targets("", []string{"coordinator/"})
	out := &skerryv1.ListScheduledSnapshotsResponse{}
	for _, report := range s.ask(ctx, targets, &skerryv1.ReportDaemonRequest{Snapshots: true}) {
		if report.GetDaemon().GetProblem() != "" {
			out.Unavailable = append(out.Unavailable, report.GetDaemon())
		}
		for _, snapshot := range report.GetSnapshots() {
			snapshot.Coordinator = report.GetDaemon().GetName()
			out.Snapshots = append(out.Snapshots, snapshot)
		}
	}
	slices.SortStableFunc(out.Snapshots, func(a, b *skerryv1.ScheduledSnapshot) int {
		return b.GetCreated().AsTime().Compare(a.GetCreated().AsTime())
	})
	return connect.NewResponse(out), err
}
