package execution

import (
	"context"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/live"
	"skerry.internal/runnerd/internal/instance/instancecmd"
)

// endedSearch limits how many of an agent's latest records are searched for a pid.
const endedSearch, endedPage = 5000, 250

// askSupervisor adds what only the supervisor of a running execution knows to a copy of its
// record. Without a response, a writer of input begins at 0 and is corrected.
func askSupervisor(ctx context.Context, x *live.Execution, r *skerryv1.Execution) {
	h, needsPID := x.Process.Handle(), x.Plan.Served && r.Pid == 0
	if h == nil || x.Launch.Input == nil && !needsPID {
		return
	}
	status, _ := h.Status(ctx)
	r.InputAccepted = status.InputBytes
	if needsPID && status.PID != 0 {
		r.Pid = status.PID
		x.Update(func(record *skerryv1.Execution) { record.Pid = status.PID })
	}
}

// Commands returns an instance's commands that have not ended, newest first. With a pid, it
// returns the latest one that has it.
func (q *Queries) Commands(ctx context.Context, agent, instance string, pid uint32) (found []*skerryv1.Execution, err error) {
	for _, x := range instancecmd.Of(q.live, instance) {
		r := q.current(x)
		if r.Agent != agent || pid != 0 && r.Pid != 0 && r.Pid != pid {
			continue
		}
		askSupervisor(ctx, x, r)
		if pid == 0 || r.Pid == pid {
			found = append(found, withoutText(r))
		}
	}
	slices.SortFunc(found, func(a, b *skerryv1.Execution) int { return strings.Compare(b.Id, a.Id) })
	if pid == 0 || len(found) > 0 {
		return found, nil
	}
	for before, read := "", 0; read < endedSearch; read += endedPage {
		page, err := q.journal.List(ctx, agent, "", before, endedPage)
		if i := slices.IndexFunc(page, func(r *skerryv1.Execution) bool { return r.Pid == pid && r.Command.GetInstance() == instance }); i >= 0 {
			return []*skerryv1.Execution{withoutText(page[i])}, nil
		}
		if len(page) < endedPage {
			return nil, err
		}
		before = page[endedPage-1].Id
	}
	return nil, nil
}
