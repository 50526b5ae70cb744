package history

import (
	"context"
	"log/slog"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/internal/base/pause"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const (
	copyEvery  = 5 * time.Second
	copyPage   = 500
	pruneEvery = time.Minute
)

// Replica copies the other coordinators' records, serves its own to them, and deletes old ones.
type Replica struct {
	Store     statestore.Store
	Database  *Database
	Retention Retention
	// Peers reaches the other coordinators.
	Peers  connect.HTTPClient
	Name   string
	Logger *slog.Logger
}

// Run is a task of every coordinator.
func (r *Replica) Run(ctx context.Context) {
	jobs := &task.Pool{}
	defer jobs.Wait()
	for pruned := time.Now(); pause.For(ctx, copyEvery); {
		for _, m := range r.Store.Read().Members() {
			if m.GetName() != r.Name && m.GetRemoved() == nil {
				jobs.Go(m.GetName(), func() error {
					return r.copyFrom(ctx, m.GetName(), skerryv1connect.NewMemberHistoryServiceClient(r.Peers, m.GetEndpoint()))
				})
			}
		}
		if time.Since(pruned) >= pruneEvery && r.Database.exists() {
			pruned = time.Now()
			jobs.Go("", func() error {
				return warn(ctx, r.Logger, r.Retention.prune(ctx, r.Database, r.Store.Now(), r.hasAgent))
			})
		}
	}
}

func (r *Replica) hasAgent(name string) bool { return r.Store.Read().Agent(name) != nil }

func (r *Replica) copyFrom(ctx context.Context, name string, peer skerryv1connect.MemberHistoryServiceClient) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	req := &skerryv1.ReadMemberHistoryRequest{}
	err := r.Database.read(ctx, func(t table) (err error) {
		req.After, err = t.cursor(ctx, name)
		return err
	})
	for more := true; more && err == nil; {
		res, failure := peer.ReadMemberHistory(ctx, connect.NewRequest(req))
		if failure != nil || len(res.Msg.GetPage().GetRecords()) == 0 {
			return failure
		}
		page := res.Msg.Page
		err = r.Database.write(ctx, func(t table) error { return t.copyIn(ctx, name, page) })
		req.After, more = page.Next, page.More
	}
	return warn(ctx, r.Logger, err)
}

func (t table) copyIn(ctx context.Context, source string, page *skerryv1.HistoryPage) error {
	for _, r := range page.Records {
		if _, _, err := t.apply(ctx, change{r.Agent, r.Id, func(current *record) *record { return merge(current, r) }}); err != nil {
			return err
		}
	}
	return t.exec(ctx, "INSERT OR REPLACE INTO cursors VALUES (?, ?, ?)", source, page.Next.GetLog(), page.Next.GetPosition())
}

// ReadMemberHistory implements MemberHistoryServiceHandler.
func (r *Replica) ReadMemberHistory(ctx context.Context, req *connect.Request[skerryv1.ReadMemberHistoryRequest]) (*connect.Response[skerryv1.ReadMemberHistoryResponse], error) {
	page := &skerryv1.HistoryPage{}
	err := r.Database.read(ctx, func(t table) (err error) {
		if page.Next, err = t.cursor(ctx, ""); err != nil {
			return err
		}
		var from, last uint64
		if req.Msg.After.GetLog() == page.Next.Log {
			from = req.Msg.After.Position
		}
		page.Records, last, err = t.where(ctx, "position > ? ORDER BY position LIMIT ?", from, copyPage)
		page.Next.Position, page.More = max(from, last), len(page.Records) == copyPage
		return err
	})
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&skerryv1.ReadMemberHistoryResponse{Page: page}), nil
}
