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
