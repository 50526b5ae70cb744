package journal

import (
	"context"
	"database/sql"
	"errors"
)

type scanner interface{ Scan(dest ...any) error }

// query reads every row of a query with scan.
func query[T any](ctx context.Context, j *Journal, scan func(scanner) (T, error), text string, args ...any) ([]T, error) {
	rows, err := j.read.QueryContext(ctx, text, args...)
	if err != nil {
		return nil, err
	}
	return collect(rows, scan)
}

// collect closes rows.
func collect[T any](rows *sql.Rows, scan func(scanner) (T, error)) (all []T, err error) {
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		v, err := scan(rows)
		if err != nil {
			return nil, err
		}
		all = append(all, v)
	}
	return all, rows.Err()
}

// scanRow is row.Scan, but returns ErrNotFound if there is no row.
func scanRow(row scanner, dest ...any) error {
	if err := row.Scan(dest...); !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	return ErrNotFound
}

// exec is update for one statement.
func (j *Journal) exec(ctx context.Context, text string, args ...any) error {
	return j.update(ctx, func(tx *sql.Tx) error {
		_, err := tx.Exec(text, args...)
		return err
	})
}
