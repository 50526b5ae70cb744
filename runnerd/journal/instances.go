package journal

import (
	"context"
	"database/sql"
	"fmt"
)

const instanceSchema = `
CREATE TABLE IF NOT EXISTS instances (id TEXT PRIMARY KEY, body BLOB NOT NULL) WITHOUT ROWID;
`

// Instances stores the records of instances, which it does not interpret.
type Instances struct{ Journal *Journal }

// Put adds or replaces a record.
func (s Instances) Put(ctx context.Context, id string, body []byte) error {
	return s.exec(ctx, "INSERT OR REPLACE INTO instances (id, body) VALUES (?, ?)", id, body)
}

// Delete removes a record, if there is one.
func (s Instances) Delete(ctx context.Context, id string) error {
	return s.exec(ctx, "DELETE FROM instances WHERE id = ?", id)
}

func (s Instances) exec(ctx context.Context, statement string, args ...any) error {
	err := s.Journal.update(ctx, func(tx *sql.Tx) error {
		_, err := tx.ExecContext(context.WithoutCancel(ctx), statement, args...)
		return err
	})
	if err != nil {
		return fmt.Errorf("record instance: %w", err)
	}
	return nil
}

// All returns the records, oldest first.
func (s Instances) All(ctx context.Context) ([][]byte, error) {
	return query(ctx, s.Journal, func(r scanner) (body []byte, err error) { return body, r.Scan(&body) }, "SELECT body FROM instances ORDER BY id")
}

// Agents lists those that have an execution, which may have run in an instance that is gone.
// Ranks other than 0 do not count. It seeks in the index, and reads only until it finds one.
func (s Instances) Agents(ctx context.Context) ([]string, error) {
	return query(ctx, s.Journal, func(row scanner) (agent string, err error) {
		err = row.Scan(&agent)
		return agent, err
	}, `WITH RECURSIVE next(agent) AS (
		SELECT min(agent) FROM executions
		UNION ALL SELECT (SELECT min(agent) FROM executions WHERE agent > next.agent) FROM next WHERE agent IS NOT NULL)
		SELECT agent FROM next WHERE EXISTS (SELECT 1 FROM executions WHERE agent = next.agent AND workspace NOT GLOB 'rk_*')`)
}
