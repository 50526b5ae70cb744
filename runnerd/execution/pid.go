package execution

import (
	"context"
	"hash/crc32"
	"slices"
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// pidLimit is above the ids that Linux gives out.
	pidLimit = 1 << 22
	// endedSearch limits how many of an agent's latest records are searched for a pid.
	endedSearch, endedPage = 5000, 250
)

// standInPID returns the pid of a command that runs in a second sandbox of an instance, or 0.
func (l Launch) standInPID(id string) uint32 {
	if l.Instance == nil || l.served() {
		return 0
	}
	return pidLimit + crc32.ChecksumIEEE([]byte(id))>>2
}

// askSupervisor adds what only the supervisor of a running execution knows to a copy of its
// record. Without a response, a writer of input begins at 0 and is corrected.
func (x *live) askSupervisor(ctx context.Context, r *skerryv1.Execution) {
	h, needsPID := x.supervisor(), x.launch.served() && r.Pid == 0
	if h == nil || x.launch.Input == nil && !needsPID {
		return
	}
	status, _ := h.Status(ctx)
	if r.InputAccepted = status.InputBytes; needsPID && status.PID != 0 {
		r.Pid = status.PID
		x.update(func(record *skerryv1.Execution) { record.Pid = status.PID })
	}
}

// Commands returns an instance's commands that have not ended, newest first. With a pid, it
// returns the latest one that has it.
func (q *Queries) Commands(ctx context.Context, agent, instance string, pid uint32) (found []*skerryv1.Execution, err error) {
	for _, x := range q.instances.commands(instance, false) {
		r := q.current(x)
		if r.Agent != agent || pid != 0 && r.Pid != 0 && r.Pid != pid {
			continue
		}
		if x.askSupervisor(ctx, r); pid == 0 || r.Pid == pid {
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

// Kill ends an agent's execution without a grace time, if it runs. Cancel must follow it.
func (w *InstanceWork) Kill(ctx context.Context, agent, id, reason string) {
	x := w.live.find(id)
	if x == nil || x.record.Agent != agent {
		return
	}
	if s, _ := x.rank.get(); s.head != nil {
		s.head.Kill(reason)
	}
	x.kill(ctx, reason)
}
