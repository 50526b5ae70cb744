package journal

import (
	"context"
	"crypto/rand"
	"database/sql"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// metaEndLog names this file's numbering of ends: a new file begins another.
const metaEndLog = "end_log"

// migrateEnds adds what numbers the ends of executions to a file of old. Those
// that ended before have no number and are not told.
func migrateEnds(ctx context.Context, db *sql.DB) error {
	var have int
	err := db.QueryRowContext(ctx, "SELECT count(*) FROM pragma_table_info('executions') WHERE name = 'end_seq'").Scan(&have)
	if err != nil {
		return err
	}
	if have == 0 {
		if _, err := db.ExecContext(ctx, "ALTER TABLE executions ADD COLUMN end_seq INTEGER"); err != nil {
			return err
		}
	}
	if _, err := db.ExecContext(ctx, "CREATE UNIQUE INDEX IF NOT EXISTS executions_ended ON executions (end_seq) WHERE end_seq IS NOT NULL"); err != nil {
		return err
	}
	if _, err := db.ExecContext(ctx, "CREATE TABLE IF NOT EXISTS change_ends (end_seq INTEGER PRIMARY KEY, record BLOB NOT NULL)"); err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, "INSERT INTO meta (key, value) VALUES (?, ?) ON CONFLICT (key) DO NOTHING", metaEndLog, rand.Text())
	return err
}

// nextEnd is the SQL for the next number. Executions and environment changes share
// one sequence.
const nextEnd = `(1 + max((SELECT coalesce(max(end_seq), 0) FROM executions WHERE end_seq IS NOT NULL), (SELECT coalesce(max(end_seq), 0) FROM change_ends)))`

// recordChangeEnd numbers the end of a revision that is stored as building.
func recordChangeEnd(tx *sql.Tx, r Revision) error {
	if r.End == nil {
		return nil
	}
	record, err := proto.Marshal(r.End)
	if err == nil {
		_, err = tx.Exec("INSERT INTO change_ends SELECT "+nextEnd+", ? FROM revisions WHERE id = ? AND building", record, r.ID)
	}
	return err
}

// EndLog names the numbering that EndsAfter uses.
func (j *Journal) EndLog(ctx context.Context) (string, error) { return j.Meta(ctx, metaEndLog) }

// End is a recorded end and its number; numbers grow and are never given twice.
type End struct {
	Seq    uint64
	Record *skerryv1.Execution
}

// EndsAfter lists ends by number, at most limit. An execution whose end was
// recorded twice has its last number alone.
func (j *Journal) EndsAfter(ctx context.Context, after uint64, limit int) ([]End, error) {
	rows, err := j.stmt.endsAfter.QueryContext(ctx, after, limit)
	if err != nil {
		return nil, err
	}
	return collect(rows, func(row scanner) (end End, err error) {
		end.Record, err = scanRecord(row, &end.Seq)
		return end, err
	})
}

// Ended is closed after the next end is recorded.
func (j *Journal) Ended() <-chan struct{} { return *j.ended.Load() }

func (j *Journal) notifyEnded() {
	next := make(chan struct{})
	if old := j.ended.Swap(&next); old != nil {
		close(*old)
	}
}
