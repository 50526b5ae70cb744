package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/waits"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// shownWork is how many rows a table of work has. --json has all.
const shownWork = 20

// workStatus is what runs and waits: everybody's work for an admin, and otherwise the token's own.
type workStatus struct {
	Running []workItem `json:"running"`
	Waiting []workItem `json:"waiting"`
	// UnreachableRunners may have further work.
	UnreachableRunners []string `json:"unreachableRunners,omitempty"`
	// StartsUnknown is set if the coordinator is too old to list waiting starts.
	StartsUnknown bool `json:"startsUnknown,omitempty"`

	executions []*skerryv1.Execution
	starts     []*skerryv1.WaitingStart
	instances  []*skerryv1.Instance
}

type workItem struct {
	// Kind is "command", "instance" or "workspace". Starts that no runner has accepted have no ID.
	Kind       string    `json:"kind"`
	ID         string    `json:"id,omitempty"`
	Count      uint32    `json:"count"`
	Agent      string    `json:"agent"`
	Runner     string    `json:"runner,omitempty"`
	Since      time.Time `json:"since"`
	Detail     string    `json:"detail,omitempty"`
	WaitingFor string    `json:"waitingFor,omitempty"`
	// Position and Wants are as in waits.Wait.
	Position uint32 `json:"position,omitempty"`
	Wants    string `json:"wants,omitempty"`
}

// fetchWork returns a value for printWork, or for --json.
func fetchWork(ctx context.Context, c *client.Client, admin bool) (*workStatus, error) {
	w := &workStatus{Running: []workItem{}, Waiting: []workItem{}}
	for _, add := range []func(context.Context, *client.Client, bool) error{w.addCommands, w.addStarts, w.addInstances} {
		if err := add(ctx, c, admin); err != nil {
			return nil, err
		}
	}
	w.listWaits()
	if admin {
		w.describeOwn(ctx, c)
	}
	slices.SortStableFunc(w.Running, func(a, b workItem) int { return a.Since.Compare(b.Since) })
	w.UnreachableRunners = slices.Compact(slices.Sorted(slices.Values(w.UnreachableRunners)))
	return w, nil
}

// describeOwn adds the text of an admin's own commands, which the list of everybody's lacks.
func (w *workStatus) describeOwn(ctx context.Context, c *client.Client) {
	var own workStatus
	_ = own.addCommands(ctx, c, false) // they are listed without it
	texts := map[string]string{}
	for _, item := range own.Running {
		texts[item.ID] = item.Detail
	}
	for i, item := range w.Running {
		w.Running[i].Detail = cmp.Or(texts[item.ID], item.Detail)
	}
}

// listWaits leaves out work that started between two calls, and is therefore also listed as running.
func (w *workStatus) listWaits() {
	running := map[string]bool{}
	for _, item := range w.Running {
		running[item.ID] = true
	}
	details := map[string]string{}
	for _, e := range w.executions {
		details[e.Id] = commandText(e.Command)
	}
	for _, i := range w.instances {
		details[i.Id] = i.Spec.GetImage()
	}
	for _, wait := range waits.List(w.executions, w.starts, w.instances) {
		if !running[wait.ID] {
			w.Waiting = append(w.Waiting, workItem{Kind: wait.Kind, ID: wait.ID, Count: wait.Count, Agent: wait.Agent, Runner: wait.Runner,
				Since: wait.Since, Detail: details[wait.ID], WaitingFor: display.OneLine(wait.Reason), Position: wait.Position, Wants: wait.Wants})
		}
	}
}

func (w *workStatus) addCommands(ctx context.Context, c *client.Client, everybody bool) error {
	for _, state := range []string{skerryv1.StateQueued, skerryv1.StateRunning} {
		req := &skerryv1.ListExecutionsRequest{State: state, Everybody: everybody, AllowPartial: true, Limit: 200}
		for more := true; more; more = req.PageToken != "" {
			res, err := c.Executions.ListExecutions(ctx, connect.NewRequest(req))
			if err != nil {
				return err
			}
			w.executions = append(w.executions, res.Msg.Executions...)
			for _, e := range res.Msg.Executions {
				if e.State != skerryv1.StateQueued {
					w.Running = append(w.Running, workItem{Kind: "command", ID: e.Id, Count: 1, Agent: e.Agent, Runner: e.Runner,
						Since: cmp.Or(e.Times.GetStarted(), e.Times.GetAccepted()).AsTime(), Detail: commandText(e.Command)})
				}
			}
			w.UnreachableRunners, req.PageToken = append(w.UnreachableRunners, res.Msg.UnreachableRunners...), res.Msg.NextPageToken
		}
	}
	return nil
}

func (w *workStatus) addStarts(ctx context.Context, c *client.Client, everybody bool) error {
	api := skerryv1connect.NewInstancePlacementServiceClient(c.Connection())
	res, err := api.ListWaitingStarts(ctx, connect.NewRequest(&skerryv1.ListWaitingStartsRequest{Everybody: everybody}))
	if w.StartsUnknown = unknownCall(err); w.StartsUnknown {
		return nil
	}
	if err != nil {
		return err
	}
	w.starts = res.Msg.Starts
	return nil
}

// unknownCall reports whether a coordinator is too old for a list.
func unknownCall(err error) bool {
	return connect.CodeOf(err) == connect.CodeUnimplemented || connect.CodeOf(err) == connect.CodeNotFound
}

func (w *workStatus) addInstances(ctx context.Context, c *client.Client, everybody bool) error {
	for _, state := range []string{skerryv1.InstanceStarting, skerryv1.InstanceRunning, skerryv1.InstancePaused} {
		req := &skerryv1.ListInstancesRequest{State: state, Everybody: everybody, Limit: 1000}
		for more := true; more; more = req.PageToken != "" {
			res, err := c.Instances.ListInstances(ctx, connect.NewRequest(req))
			if unknownCall(err) {
				return nil
			}
			if err != nil {
				return err
			}
			w.instances = append(w.instances, res.Msg.Instances...)
			for _, i := range res.Msg.Instances {
				if i.State != skerryv1.InstanceStarting {
					w.Running = append(w.Running, instanceItem(i))
				}
			}
			w.UnreachableRunners, req.PageToken = append(w.UnreachableRunners, res.Msg.UnreachableRunners...), res.Msg.NextPageToken
		}
	}
	return nil
}

func instanceItem(i *skerryv1.Instance) workItem {
	item := workItem{Kind: "instance", ID: i.Id, Count: 1, Agent: i.Agent, Runner: i.Runner, Since: cmp.Or(i.Started, i.Created).AsTime(), Detail: i.Spec.GetImage()}
	if i.State == skerryv1.InstancePaused {
		item.Detail = "(paused) " + item.Detail
	}
	return item
}

func (a *app) printWork(w *workStatus) error {
	a.warnUnreachable(w.UnreachableRunners)
	if w.StartsUnknown {
		_, _ = fmt.Fprintln(a.stderr, "skerry: the coordinator is too old to list instances that wait for a runner")
	}
	if len(w.Running)+len(w.Waiting) == 0 && len(w.UnreachableRunners) > 0 {
		return a.println("\nThe runners that responded have no work. That of the others is unknown.")
	}
	if len(w.Running)+len(w.Waiting) == 0 {
		return a.println("\nNo work is running or waiting.")
	}
	err := a.workTable([]string{"RUNNING", "AGENT", "TIME", "RUNNER", "DETAIL"}, w.Running, func(item workItem) []string {
		return []string{item.Runner, display.OrDash(item.Detail)}
	})
	if err != nil {
		return err
	}
	return a.workTable([]string{"WAITING", "AGENT", "TIME", "POSITION", "WANTS", "RUNNER", "WAITS FOR"}, w.Waiting, waitCells)
}

func waitCells(item workItem) []string {
	position := "-"
	if item.Position > 0 {
		position = fmt.Sprint(item.Position)
	}
	return []string{position, display.OrDash(item.Wants), display.OrDash(item.Runner), item.WaitingFor}
}

func (a *app) workTable(header []string, items []workItem, rest func(workItem) []string) error {
	if len(items) == 0 {
		return nil
	}
	rows := [][]string{header}
	for _, item := range items[:min(len(items), shownWork)] {
		name := cmp.Or(item.ID, "1 "+item.Kind)
		if item.Count > 1 {
			name = fmt.Sprintf("%d %ss", item.Count, item.Kind)
		}
		rows = append(rows, append([]string{name, item.Agent, display.Elapsed(max(time.Since(item.Since), 0))}, rest(item)...))
	}
	_ = a.println()
	if err := a.table(rows); err != nil || len(items) <= shownWork {
		return err
	}
	return a.printf("and %d more; --json lists all\n", len(items)-shownWork)
}
