package history

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/rpcerr"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/internal/api/ending"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	pollEvery = 2 * time.Second
	// lostAfter is how long a runner is down before its instances count as lost.
	lostAfter = 5 * time.Minute
)

// Collector takes the runners' records.
type Collector struct {
	Store    statestore.Store
	Links    links.Directory
	Recorder *Recorder
	Logger   *slog.Logger

	runners task.KeyLock
	// progress has that of each *links.Link.
	progress sync.Map
}

type progress struct {
	cursor *skerryv1.HistoryCursor
	asked  time.Time
}

func (c *Collector) progressOf(l *links.Link) progress {
	stored, _ := c.progress.Load(l)
	p, _ := stored.(progress)
	return p
}

// Run is a leader's task.
func (c *Collector) Run(ctx context.Context) {
	jobs, slots := &task.Pool{Retry: links.ReplicaRetry}, make(chan struct{}, links.MaxConcurrent)
	defer c.progress.Clear()
	defer jobs.Wait()
	task.Every(ctx, pollEvery, func() {
		for l := range c.progress.Range {
			if l.(*links.Link).Ended() {
				c.progress.Delete(l)
			}
		}
		for _, l := range c.Links.All() {
			if asked := c.progressOf(l).asked; l.KeepsHistory() && (asked.IsZero() || l.Census.Live() > 0 || l.Census.EndedSince(asked)) {
				jobs.Go(l.Name, func() error {
					slots <- struct{}{}
					defer func() { <-slots }()
					return c.Collect(ctx, l.Name)
				})
			}
		}
		jobs.Go("", func() error { return warn(ctx, c.Logger, c.settle(ctx)) })
	})
}

func warn(ctx context.Context, log *slog.Logger, err error) error {
	if err != nil && ctx.Err() == nil {
		log.WarnContext(ctx, "history of instances not written", "error", err)
	}
	return err
}

// Collect takes all that a runner has to report.
func (c *Collector) Collect(ctx context.Context, runner string) error {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	unlock, err := c.runners.Lock(ctx, runner)
	if err != nil {
		return err
	}
	defer unlock()
	l := c.Links.Get(runner)
	if l == nil || !l.KeepsHistory() {
		return rpcerr.Unreachable(runner)
	}
	p := progress{cursor: c.progressOf(l).cursor, asked: time.Now()}
	var expected []*record
	if p.cursor == nil { // the runner is about to send all that it has
		if expected, err = c.open(ctx, runner); err != nil {
			return err
		}
	}
	seen, err := c.take(ctx, l, &p)
	if err != nil && connect.CodeOf(err) != connect.CodeUnimplemented {
		return err
	}
	if err == nil {
		c.assumeLost(slices.DeleteFunc(expected, func(r *record) bool { return seen[r.Id] }), "its runner no longer has it")
	}
	c.progress.Store(l, p)
	return nil
}

func (c *Collector) take(ctx context.Context, l *links.Link, p *progress) (seen map[string]bool, _ error) {
	view, seen := c.Store.Read(), map[string]bool{}
	for more := true; more; {
		res, err := l.History.TakeInstanceRecords(ctx, connect.NewRequest(&skerryv1.TakeInstanceRecordsRequest{After: p.cursor}))
		if err != nil {
			return nil, err
		}
		page := res.Msg.GetPage()
		for _, r := range page.GetRecords() {
			seen[r.Id] = true
			if !mayReport(view, l, r) {
				continue
			}
			r.Runner, r.Pool = l.Name, view.Pilot(l.Name).GetPool()
			if !c.Recorder.add(r.Agent, r.Id, func(current *record) *record { return fromRunner(current, r) }) {
				return nil, errBacklog
			}
		}
		p.cursor, more = page.GetNext(), page.GetMore()
	}
	return seen, nil
}

var errBacklog = errors.New("too many changes wait to be written")

// maxRecord is well above the size of any record that a runner makes.
const maxRecord = 64 << 10

// mayReport keeps a runner from changing the records of another's instances.
func mayReport(view state.Reader, l *links.Link, r *record) bool {
	id, err := ids.Parse(ids.Instance, r.Id)
	return err == nil && proto.Size(r) <= maxRecord && (id.Runner() == l.Number || view.InstanceRunner(r.Id).GetName() == l.Name)
}

// open returns a runner's records that have no end.
func (c *Collector) open(ctx context.Context, runner string) (found []*record, err error) {
	if err := c.Recorder.Flush(ctx); err != nil {
		return nil, err
	}
	err = c.Recorder.db.read(ctx, func(t table) error {
		found, _, err = t.where(ctx, "stopped IS NULL AND runner = ?", runner)
		return err
	})
	return found, err
}

func (c *Collector) assumeLost(all []*record, detail string) {
	now := c.Store.Now()
	for _, r := range all {
		c.Recorder.add(r.Agent, r.Id, func(current *record) *record { return closed(current, now, ending.RunnerLost, detail) })
	}
}

// busyRunners lists those that have a record without an end, of an agent or for "" of any.
func (c *Collector) busyRunners(ctx context.Context, agent string) (names []string, err error) {
	if err := c.Recorder.Flush(ctx); err != nil {
		return nil, err
	}
	err = c.Recorder.db.read(ctx, func(t table) error {
		var name string
		return t.each(ctx, []any{&name}, func() { names = append(names, name) },
			"SELECT DISTINCT runner FROM records WHERE stopped IS NULL AND (?1 = '' OR agent = ?1)", agent)
	})
	return names, err
}

// settle ends the records of lost runners, and writes all changes.
func (c *Collector) settle(ctx context.Context) error {
	names, err := c.busyRunners(ctx, "")
	if err != nil {
		return err
	}
	for _, name := range names {
		why := c.whyLost(name)
		if why == "" {
			continue
		}
		found, err := c.open(ctx, name)
		if err != nil {
			return err
		}
		c.assumeLost(found, why)
	}
	return c.Recorder.Flush(ctx)
}

// whyLost returns "" for a runner whose instances may still run.
func (c *Collector) whyLost(name string) string {
	view := c.Store.Read()
	switch r := view.Runner(name); {
	case r == nil || view.Pilot(name).GetGone():
		return "its runner is gone"
	case r.GetState() != skerryv1.RunnerUp && c.Links.Get(name) == nil && c.Store.Now().Sub(r.GetChanged().AsTime()) > lostAfter:
		return "its runner is down"
	}
	return ""
}
