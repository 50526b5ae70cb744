package journal

import (
	"context"
	"database/sql"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// DeleteExecutions forgets finished executions of an agent. The one with the highest
// end number stays as an anonymous row, so that no number is given twice.
func (j *Journal) DeleteExecutions(ctx context.Context, agent string, ids []string) error {
	return j.update(ctx, func(tx *sql.Tx) error {
		for _, id := range ids {
			if _, err := tx.Exec("DELETE FROM jobs WHERE agent = ? AND id = ?", agent, id); err != nil {
				return err
			}
			_, err := tx.Exec(`UPDATE executions SET agent = '', workspace = '', idem_key = NULL, idem_hash = NULL, record = ?
				WHERE id = ? AND state NOT IN ('queued', 'running')`, anonymous(id), id)
			if err != nil {
				return err
			}
		}
		_, err := tx.Exec("DELETE FROM executions WHERE agent = '' AND end_seq IS NOT (SELECT max(end_seq) FROM executions WHERE end_seq IS NOT NULL)")
		return err
	})
}

func anonymous(id string) []byte {
	record, _ := proto.Marshal(&skerryv1.Execution{Id: id, State: skerryv1.StateUnknown}) // an id is valid UTF-8
	return record
}
