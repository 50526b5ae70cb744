package history

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"

	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// filter is a condition in SQL. All values are arguments.
type filter struct {
	sql  string
	args []any
}

func (f *filter) andIf(applies bool, condition string, args ...any) {
	if applies {
		f.sql, f.args = f.sql+" AND "+condition, append(f.args, args...)
	}
}

// counts leaves out a failed start that another instance has replaced.
const counts = `NOT replaced AND (started OR key = '' OR NOT EXISTS
	(SELECT 1 FROM records later WHERE later.agent = records.agent AND later.key = records.key AND later.key != '' AND later.id > records.id))`

// clockSkew is how far a runner's clock may be behind the one that dated an agent.
const clockSkew = 10 * time.Second

func filterOf(caller auth.Identity, req *skerryv1.ListInstanceHistoryRequest) filter {
	f := filter{sql: counts}
	// A deleted agent may have had the same name.
	f.andIf(!req.Everybody, "agent = ? AND created >= ?", caller.Subject, caller.Agent.GetCreated().AsTime().Add(-clockSkew).UnixMilli())
	f.andIf(req.InstanceId != "", "id = ?", req.InstanceId)
	f.andIf(req.Since != nil, "created >= ?", req.Since.AsTime().UnixMilli())
	f.andIf(req.Runner != "", "? IN (runner, pool)", req.Runner)
	for key, value := range req.Labels {
		// A run's builds are not its tasks, so they count only if the cluster may have spoiled them.
		f.andIf(key == ending.LabelRun, "run = ? AND (hit OR instr(labels, ?) OR NOT instr(labels, ?))", value, deadlineLine, labelLine("build", "step"))
		f.andIf(true, "instr(labels, ?)", labelLine(key, value))
	}
	patterns, _ := json.Marshal(caller.Runners) // strings cannot fail
	f.andIf(len(caller.Runners) > 0, "(runner = '' OR EXISTS (SELECT 1 FROM json_each(?) WHERE runner GLOB value))", string(patterns))
	return f
}

func (t table) list(ctx context.Context, f filter, req *skerryv1.ListInstanceHistoryRequest, out *skerryv1.ListInstanceHistoryResponse) (err error) {
	if req.PageToken == "" {
		const withLine = ", count(*) FILTER (WHERE instr(labels, ?))"
		lines := []any{emulatedLine, timeoutLine, killLine, suspectedLine, deadlineLine}
		sums := []any{&out.Total, &out.Faults, &out.Emulated, &out.EmulatedTimeouts, &out.EmulatedKills, &out.Suspected, &out.SuspectedDeadlines}
		query := "SELECT count(*), coalesce(sum(hit), 0)" + strings.Repeat(withLine, len(lines)) + " FROM records WHERE " + f.sql
		if err := t.each(ctx, sums, func() {}, query, append(lines, f.args...)...); err != nil {
			return err
		}
	}
	f.andIf(req.OnlyFaults && !req.OnlySuspected, "hit")
	f.andIf(req.OnlySuspected, "(instr(labels, ?) OR (hit AND ?))", suspectedLine, req.OnlyFaults)
	f.andIf(req.OnlyEmulated, "instr(labels, ?)", emulatedLine)
	f.andIf(req.PageToken != "", "id < ?", req.PageToken)
	limit := int(cmp.Or(req.Limit, defaultPage))
	out.Records, _, err = t.where(ctx, f.sql+" ORDER BY id DESC LIMIT ?", append(f.args, limit+1)...)
	if len(out.Records) > limit {
		out.Records, out.NextPageToken = out.Records[:limit], out.Records[limit-1].Id
	}
	for _, r := range out.Records {
		r.Fault = faultOf(r)
	}
	return err
}
