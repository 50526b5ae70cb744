package history

import (
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"net/url"
	"os"
	"path/filepath"
	"sync"

	"modernc.org/sqlite"

	"skerry.internal/coordinator/internal/base/rpcerr"
)

// schema is format 1. position grows with each change, and the other columns repeat parts of the body.
const schema = `
CREATE TABLE IF NOT EXISTS records (position INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT NOT NULL, agent TEXT NOT NULL,
	runner TEXT NOT NULL, pool TEXT NOT NULL, key TEXT NOT NULL, run TEXT NOT NULL, created INTEGER NOT NULL, stopped INTEGER,
	started INTEGER NOT NULL, hit INTEGER NOT NULL, replaced INTEGER NOT NULL, labels TEXT NOT NULL, body BLOB NOT NULL, UNIQUE (agent, id));
CREATE INDEX IF NOT EXISTS by_key ON records (agent, key, id) WHERE key != '';
CREATE INDEX IF NOT EXISTS by_run ON records (agent, run, id);
CREATE INDEX IF NOT EXISTS by_stop ON records (stopped, runner);
CREATE TABLE IF NOT EXISTS cursors (source TEXT PRIMARY KEY, log TEXT NOT NULL, position INTEGER NOT NULL);
INSERT OR IGNORE INTO cursors VALUES ('', hex(randomblob(8)), 0);
`

// Database is one coordinator's file. It is opened on first use, and is safe for concurrent use.
type Database struct {
	Path   string
	Logger *slog.Logger
	// Options are further URI parameters.
	Options string

	mu     sync.Mutex
	db     *sql.DB
	closed bool
	// writing keeps SQLite from polling for its lock.
	writing sync.Mutex
}

func (d *Database) exists() bool {
	_, err := os.Stat(d.Path)
	return !errors.Is(err, os.ErrNotExist)
}

// read calls f, unless nothing was ever recorded.
func (d *Database) read(ctx context.Context, f func(table) error) error {
	if !d.exists() {
		return nil
	}
	return d.transact(ctx, f)
}

func (d *Database) write(ctx context.Context, f func(table) error) error {
	d.writing.Lock()
	defer d.writing.Unlock()
	return d.transact(ctx, f)
}

func (d *Database) transact(ctx context.Context, f func(table) error) (err error) {
	db, err := d.open(ctx)
	defer func() { d.setAsideIfDamaged(ctx, db, err) }()
	if err != nil {
		return err
	}
	tx, err := db.BeginTx(context.WithoutCancel(ctx), nil)
	if err != nil {
		return err
	}
	if err := f(table{tx, map[string]*sql.Stmt{}}); err != nil {
		_ = tx.Rollback() // SQLite may have done it
		return err
	}
	return tx.Commit()
}

func (d *Database) open(ctx context.Context) (*sql.DB, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil, rpcerr.ShuttingDown()
	}
	if d.db != nil {
		return d.db, nil
	}
	if err := os.MkdirAll(filepath.Dir(d.Path), 0o700); err != nil {
		return nil, err
	}
	db, err := sql.Open("sqlite", "file:"+(&url.URL{Path: d.Path}).EscapedPath()+"?_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)"+d.Options)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(maxLists + 2)
	if _, err := db.ExecContext(context.WithoutCancel(ctx), "BEGIN;"+schema+"COMMIT;"); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	d.db = db
	return db, nil
}

// setAsideIfDamaged makes the next call start a new file, which the other coordinators fill again.
func (d *Database) setAsideIfDamaged(ctx context.Context, used *sql.DB, cause error) {
	const corrupt, notADatabase = 11, 26
	if e, ok := errors.AsType[*sqlite.Error](cause); !ok || e.Code()&0xff != corrupt && e.Code() != notADatabase {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.db != used {
		return
	}
	if used != nil {
		_ = used.Close() // it is damaged anyway
	}
	d.db = nil
	for _, suffix := range []string{"-shm", "-wal", ""} {
		_ = os.Rename(d.Path+suffix, d.Path+".damaged"+suffix) // the next call tries again
	}
	d.Logger.ErrorContext(ctx, "the history of instances is damaged, and starts again", "kept", d.Path+".damaged", "error", cause)
}

// Close waits for the queries in flight.
func (d *Database) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closed = true
	if d.db == nil {
		return nil
	}
	return d.db.Close()
}
