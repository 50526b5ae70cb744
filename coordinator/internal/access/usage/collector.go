package usage

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"skerry.internal/coordinator/internal/base/input"
	"skerry.internal/coordinator/internal/base/statestore"
	"skerry.internal/coordinator/internal/base/task"
	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/coordinator/state"
	"skerry.internal/proto/link"
	raftlogv1 "skerry.internal/proto/skerry/raftlog/v1"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

const (
	// endsEvery is how often runners with new completions are asked, and runningEvery
	// those that only have running executions. Idle runners are not asked.
	endsEvery, runningEvery = 2 * time.Second, 15 * time.Second
	// maxReport limits a runner's report, in bytes.
	maxReport = 1 << 20
	// maxHours is more than a runner can use in a day.
	maxHours = 1e9
)

// Collector moves usage from runners into the replicated state.
type Collector struct {
	Store   statestore.Store
	Links   links.Directory
	Logger  *slog.Logger
	runners task.KeyLock
}

// CollectUsage is a leader task.
func (c *Collector) CollectUsage(ctx context.Context) {
	var asked map[*links.Link]time.Time
	failures := &task.Pool{Retry: runningEvery}
	defer failures.Wait()
	slots := make(chan struct{}, links.MaxConcurrent)
	task.Every(ctx, endsEvery, func() {
		view, current := c.Store.Read(), map[*links.Link]time.Time{}
		for _, l := range c.Links.All() {
			if current[l] = asked[l]; !due(view, l, asked[l]) {
				continue
			}
			now := time.Now()
			started, _ := failures.Go(l.Name, func() error {
				slots <- struct{}{}
				defer func() { <-slots }()
				return c.Collect(ctx, l.Name)
			})
			if started {
				current[l] = now
			}
		}
		asked = current
	})
}

func due(view state.Reader, l *links.Link, asked time.Time) bool {
	runner := view.Runner(l.Name)
	cursor := cursorOf(runner)
	ended := runner.GetEndSeq() > cursor.GetAfter() || runner.GetEndSeq() > 0 && runner.GetEndLog() != cursor.GetLog()
	return ended || l.Census.EndedSince(asked) || l.Running.Load()+l.Census.Live() > 0 && time.Since(asked) >= runningEvery
}

func cursorOf(runner *raftlogv1.Runner) *skerryv1.UsageCursor {
	cursor := &skerryv1.UsageCursor{}
	_ = proto.Unmarshal(runner.GetUsageCursor(), cursor) // the leader encoded it
	return cursor
}

// Collect records all that a connected runner has to report. Repeating it is harmless.
func (c *Collector) Collect(ctx context.Context, runner string) error {
	l := c.Links.Open(runner)
	if l == nil || c.Store.Read().ActiveVersion() < state.UsageVersion {
		return nil
	}
	unlock, err := c.runners.Lock(ctx, runner)
	if err != nil {
		return err
	}
	defer unlock()
	for more := true; more && err == nil; {
		more, err = c.collectPage(ctx, l)
	}
	if err != nil && ctx.Err() == nil && !l.Ended() && connect.CodeOf(err) != connect.CodeUnimplemented {
		c.Logger.WarnContext(ctx, "collect usage", "runner", runner, "error", err)
	}
	return err
}

func (c *Collector) collectPage(ctx context.Context, l *links.Link) (more bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	runner := c.Store.Read().Runner(l.Name)
	from := cursorOf(runner)
	client := rpc.NewUsageControlServiceClient(l.Conn, link.BaseURL, append(wire.ClientOptions(), connect.WithReadMaxBytes(maxReport))...)
	res, err := client.ReportUsage(ctx, connect.NewRequest(&skerryv1.ReportUsageRequest{Cursor: from}))
	if err != nil || proto.Equal(res.Msg.GetCursor(), from) {
		return false, err
	}
	op := &raftlogv1.RecordUsage{Runner: l.Name, FromCursor: runner.GetUsageCursor()}
	if op.Cursor, err = proto.Marshal(res.Msg.GetCursor()); err != nil {
		return false, err
	}
	for _, row := range res.Msg.GetRows() {
		if err := checkRow(row); err != nil {
			c.Logger.WarnContext(ctx, "usage ignored", "runner", l.Name, "error", err)
			continue
		}
		used := row.GetUsed()
		op.Rows = append(op.Rows, &raftlogv1.DailyUsage{Day: row.GetDay(), Agent: row.GetAgent(), CpuHours: used.GetCpuHours(),
			MemoryGibHours: used.GetMemoryGibHours(), DeviceHours: used.GetDeviceHours(), Executions: used.GetExecutions()})
	}
	_, err = c.Store.Apply(ctx, &raftlogv1.Command{Op: &raftlogv1.Command_RecordUsage{RecordUsage: op}})
	return res.Msg.GetMore(), err
}

func checkRow(row *skerryv1.UsageRow) error {
	if _, err := time.Parse(time.DateOnly, row.GetDay()); err != nil || !input.NamePattern.MatchString(row.GetAgent()) {
		return errors.New("the day or the agent is invalid")
	}
	for _, limit := range hourLimits {
		if hours := limit.used(row.GetUsed()); !validHours(hours) {
			return fmt.Errorf("%s is %v", limit.field, hours)
		}
	}
	return nil
}

func validHours(hours float64) bool { return hours >= 0 && hours <= maxHours }
