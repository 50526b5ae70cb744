package history

import (
	"cmp"
	"context"
	"database/sql"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// table is the records within one transaction, which closes the statements.
type table struct {
	tx         *sql.Tx
	statements map[string]*sql.Stmt
}

func (t table) prepare(ctx context.Context, query string) (err error) {
	if t.statements[query] == nil {
		t.statements[query], err = t.tx.PrepareContext(ctx, query)
	}
	return err
}

func (t table) exec(ctx context.Context, query string, args ...any) error {
	if err := t.prepare(ctx, query); err != nil {
		return err
	}
	_, err := t.statements[query].ExecContext(ctx, args...)
	return err
}

// each scans every row into dest, and calls f.
func (t table) each(ctx context.Context, dest []any, f func(), query string, args ...any) error {
	if err := t.prepare(ctx, query); err != nil {
		return err
	}
	rows, err := t.statements[query].QueryContext(ctx, args...)
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		if err := rows.Scan(dest...); err != nil {
			return err
		}
		f()
	}
	return rows.Err()
}

// where returns the readable records that match, and the position of the last row.
func (t table) where(ctx context.Context, condition string, args ...any) (found []*record, last uint64, err error) {
	var body []byte
	err = t.each(ctx, []any{&body, &last}, func() {
		if r := (&record{}); proto.Unmarshal(body, r) == nil {
			found = append(found, r)
		}
	}, "SELECT body, position FROM records WHERE "+condition, args...)
	return found, last, err
}

// change makes the next version of a record. next gets nil if there is none, and must not modify its argument.
type change struct {
	agent, id string
	next      func(current *record) *record
}

// apply returns the versions before and after a change.
func (t table) apply(ctx context.Context, c change) (before, after *record, err error) {
	found, _, err := t.where(ctx, "agent = ? AND id = ?", c.agent, c.id)
	if err != nil {
		return nil, nil, err
	}
	before = cmp.Or(found...)
	after = c.next(before)
	if proto.Equal(before, after) {
		return before, after, nil
	}
	return before, after, t.put(ctx, after)
}

func (t table) put(ctx context.Context, r *record) error {
	body, err := proto.Marshal(r)
	if err != nil {
		return err
	}
	var labels strings.Builder
	for key, value := range r.Labels {
		labels.WriteString(labelLine(key, value))
	}
	labels.WriteString(emulationLine(r))
	labels.WriteString(suspicionLine(r))
	stopped := sql.NullInt64{Int64: r.Stopped.AsTime().UnixMilli(), Valid: r.Stopped != nil}
	return t.exec(ctx, "INSERT OR REPLACE INTO records VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)", r.Id, r.Agent, r.Runner, r.Pool, r.IdempotencyKey,
		r.Labels[ending.LabelRun], r.Created.AsTime().UnixMilli(), stopped, r.StartTimes != nil, faultOf(r) != nil, r.Replaced, labels.String(), body)
}

// labelLine is a part of no other label's line.
func labelLine(key, value string) string { return "\n" + strconv.Quote(key) + strconv.Quote(value) }

// These lines are stored among the labels, so that every version can use the table. No label's line starts without a quote.
const (
	emulatedLine = "\nemulated"
	timeoutLine  = emulatedLine + " timeout"
	killLine     = emulatedLine + " kill"

	suspectedLine = "\nsuspected"
	deadlineLine  = suspectedLine + " deadline"
)

// suspicionLine leaves out a record with a fault, so that no instance is counted twice.
func suspicionLine(r *record) string {
	switch {
	case len(r.Suspicions) == 0, faultOf(r) != nil:
		return ""
	case len(ending.Deadlines(r.Suspicions)) > 0:
		return deadlineLine
	}
	return suspectedLine
}

func emulationLine(r *record) string {
	switch {
	case r.Emulated == "":
		return ""
	case r.EmulatedTimeouts > 0 || r.EndCause == ending.Timeout:
		return timeoutLine
	case r.EmulatedKills > 0:
		return killLine
	}
	return emulatedLine
}

// cursor returns how far another coordinator's changes have been copied. That of "" names this file's sequence.
func (t table) cursor(ctx context.Context, source string) (*skerryv1.HistoryCursor, error) {
	c := &skerryv1.HistoryCursor{}
	return c, t.each(ctx, []any{&c.Log, &c.Position}, func() {}, "SELECT log, position FROM cursors WHERE source = ?", source)
}
