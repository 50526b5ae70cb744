package journal

import (
	"context"
	"database/sql"
)

// ResetTransferFiles removes the files that an interrupted expansion recorded.
func (j *Journal) ResetTransferFiles(ctx context.Context, id string) error {
	if left, err := j.TransferFiles(ctx, id, 0, "", 1); err != nil || len(left) == 0 {
		return err
	}
	return j.update(ctx, func(tx *sql.Tx) error {
		_, err := tx.Exec("DELETE FROM transfer_files WHERE transfer = ?", id)
		return err
	})
}
