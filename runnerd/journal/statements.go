package journal

import (
	"context"
	"database/sql"
	"errors"
)

const findKeyQuery = "SELECT id, idem_hash FROM executions WHERE agent = ? AND idem_key = ?"

// statements are those that every execution needs. Parsing one costs about as much as
// running it. They are closed with their database.
type statements struct {
	insert, save, finish, findKeyInTx *sql.Stmt
	findKey, endsAfter                *sql.Stmt
}

func prepare(ctx context.Context, write, read *sql.DB) (_ statements, failed error) {
	on := func(db *sql.DB, query string) *sql.Stmt {
		stmt, err := db.PrepareContext(ctx, query)
		failed = errors.Join(failed, err)
		return stmt
	}
	s := statements{
		insert:      on(write, "INSERT INTO executions (id, agent, workspace, idem_key, idem_hash, state, record, launch) VALUES (?, ?, ?, ?, ?, ?, ?, ?)"),
		save:        on(write, "UPDATE executions SET state = ?, record = ? WHERE id = ?"),
		finish:      on(write, "UPDATE executions SET state = ?, record = ?, launch = NULL, end_seq = "+nextEnd+" WHERE id = ?"),
		findKeyInTx: on(write, findKeyQuery),
		findKey:     on(read, findKeyQuery),
		// A bare parameter as the limit would make SQLite plan the query again each time.
		endsAfter: on(read, `SELECT record, end_seq FROM executions WHERE end_seq > +?1
			UNION ALL SELECT record, end_seq FROM change_ends WHERE end_seq > +?1 ORDER BY end_seq LIMIT ?2 + 0`),
	}
	return s, failed
}
