package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"modernc.org/sqlite" // also registers the "sqlite" driver

	"skerry.internal/internal/base/ballast"
)

// ErrNotFound is returned for a record that does not exist.
var ErrNotFound = errors.New("journal: not found")

// ErrClosed is returned by writes after Close.
var ErrClosed = errors.New("journal: closed")

// ErrFull is returned for a change that the disk has no room for. Nothing of it
// was recorded.
var ErrFull = errors.New("journal: disk is full")

// ErrSchema is returned for a file written by a newer version.
var ErrSchema = errors.New("journal: schema of a newer version")

// schemaVersion stands for the whole data directory, because every release checks it before it touches
// workspaces, images or instances. Raise it when the last release would damage anything there.
// Versions 2 and 3 have the tables of version 1. A runner of version 2 would resume an instance without its newer restrictions.
const schemaVersion = 3

const schema = `
CREATE TABLE IF NOT EXISTS meta (key TEXT PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS agents (
	name TEXT PRIMARY KEY,
	uid  INTEGER NOT NULL UNIQUE
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS cluster_uids (uid INTEGER PRIMARY KEY);
CREATE TABLE IF NOT EXISTS workspaces (
	id     TEXT PRIMARY KEY,
	agent  TEXT NOT NULL,
	epoch  INTEGER NOT NULL,
	state  TEXT NOT NULL,
	detail TEXT NOT NULL DEFAULT ''
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS executions (
	id        TEXT PRIMARY KEY,
	agent     TEXT NOT NULL,
	workspace TEXT NOT NULL,
	idem_key  TEXT,
	idem_hash BLOB,
	state     TEXT NOT NULL,
	record    BLOB NOT NULL,
	launch    BLOB
) WITHOUT ROWID;
CREATE UNIQUE INDEX IF NOT EXISTS executions_idem ON executions (agent, idem_key) WHERE idem_key IS NOT NULL;
CREATE INDEX IF NOT EXISTS executions_agent ON executions (agent, id);
CREATE INDEX IF NOT EXISTS executions_unsuccessful ON executions (state, id) WHERE state IN ('failed', 'cancelled', 'unknown');
CREATE INDEX IF NOT EXISTS executions_open ON executions (id) WHERE state IN ('queued', 'running');
`

// Journal is safe for concurrent use.
type Journal struct {
	write *sql.DB // one connection, used by the writer goroutine alone
	read  *sql.DB
	stmt  statements

	requests chan *request
	done     chan struct{}
	// Closed and renewed after each end of an execution.
	ended atomic.Pointer[chan struct{}]

	mu     sync.RWMutex // held for reading while a request is being queued
	closed bool
}

type request struct {
	apply  func(tx *sql.Tx) error
	result chan error
}

// keepPrivate makes the journal its owner's alone: it holds commands, environment
// variables and input of all agents, and its directory can be passed by others.
// SQLite gives the files beside it the same mode.
func keepPrivate(file string) error {
	f, err := os.OpenFile(file, os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	err = errors.Join(f.Chmod(0o600), f.Close())
	for _, beside := range []string{"-wal", "-shm"} {
		if e := os.Chmod(file+beside, 0o600); !errors.Is(e, os.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// Open opens or creates the file journal.db in dir.
func Open(ctx context.Context, dir string) (*Journal, error) { return OpenWith(ctx, dir, "") }

// OpenWith is Open with SQLite's URI parameters, each in the form "&name=value".
func OpenWith(ctx context.Context, dir, options string) (*Journal, error) {
	file := filepath.Join(dir, "journal.db")
	if err := keepPrivate(file); err != nil {
		return nil, fmt.Errorf("open journal: %w", err)
	}
	write, err := open(file, 1, "&_txlock=immediate"+options)
	if err != nil {
		return nil, fmt.Errorf("open journal %s: %w", file, err)
	}
	if err := migrate(ctx, write); err != nil {
		return nil, errors.Join(fmt.Errorf("open journal %s: %w", file, err), write.Close())
	}
	read, err := open(file, 4, "&_pragma=query_only(1)"+options)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open journal %s: %w", file, err), write.Close())
	}
	j := &Journal{write: write, read: read, requests: make(chan *request, 256), done: make(chan struct{})}
	if j.stmt, err = prepare(ctx, write, read); err != nil {
		return nil, errors.Join(fmt.Errorf("open journal %s: %w", file, err), read.Close(), write.Close())
	}
	j.notifyEnded()
	go j.run(file)
	return j, nil
}

func open(file string, conns int, extra string) (*sql.DB, error) {
	dsn := "file:" + (&url.URL{Path: file}).EscapedPath() +
		"?_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)&_pragma=foreign_keys(1)" + extra
	db, err := sql.Open("sqlite", dsn)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(conns)
	db.SetMaxIdleConns(conns)
	return db, nil
}

func migrate(ctx context.Context, db *sql.DB) error {
	var version int
	if err := db.QueryRowContext(ctx, "PRAGMA user_version").Scan(&version); err != nil {
		return err
	}
	if version > schemaVersion {
		return fmt.Errorf("%w: file has %d, this program knows %d; start a newer runnerd", ErrSchema, version, schemaVersion)
	}
	if _, err := db.ExecContext(ctx, schema+transferSchema+environmentSchema+leaseSchema+jobSchema+heldSchema+instanceSchema); err != nil {
		return err
	}
	if err := migrateEnds(ctx, db); err != nil {
		return err
	}
	_, err := db.ExecContext(ctx, fmt.Sprintf("PRAGMA user_version = %d", schemaVersion))
	return err
}

// Close waits for queued writes and closes the file.
func (j *Journal) Close() error {
	j.mu.Lock()
	if j.closed {
		j.mu.Unlock()
		return nil
	}
	j.closed = true
	close(j.requests)
	j.mu.Unlock()
	<-j.done
	return errors.Join(j.read.Close(), j.write.Close())
}

// update runs apply in the next group commit. apply may run only once and must
// not keep tx. The change is durable when update returns nil. Cancelling ctx
// does not undo a change that was already queued: update waits for its fate.
func (j *Journal) update(ctx context.Context, apply func(tx *sql.Tx) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	r := &request{apply: apply, result: make(chan error, 1)}
	j.mu.RLock()
	if j.closed {
		j.mu.RUnlock()
		return ErrClosed
	}
	j.requests <- r
	j.mu.RUnlock()
	return <-r.result
}

// awaitThaw blocks while the file system is frozen. SQLite would wait in a page fault instead, which stops
// the whole process at its next garbage collection. The call then fails, because file is no directory.
func awaitThaw(file string) { _ = syscall.Rmdir(file) }

func (j *Journal) run(file string) {
	defer close(j.done)
	for first := range j.requests {
		group := []*request{first}
		for len(group) < cap(j.requests) {
			select {
			case r, ok := <-j.requests:
				if ok {
					group = append(group, r)
					continue
				}
			default:
			}
			break
		}
		awaitThaw(file)
		j.commit(filepath.Dir(file), group)
		if len(j.requests) == 0 { // the first read after a commit writes to the mapped index too
			awaitThaw(file)
			_, _ = j.write.ExecContext(context.Background(), "PRAGMA user_version")
		}
	}
}

// commit applies a group in one transaction. A request that fails is undone
// alone, by its savepoint; a failed commit fails the whole group.
func (j *Journal) commit(dir string, group []*request) {
	results := make([]error, len(group))
	err := func() error {
		tx, err := j.write.Begin()
		if err != nil {
			return err
		}
		for i, r := range group {
			if results[i], err = applyOne(tx, r.apply, len(group) > 1); err != nil {
				return errors.Join(err, tx.Rollback())
			}
			if results[i] != nil && len(group) == 1 {
				return tx.Rollback()
			}
		}
		return tx.Commit()
	}()
	err = named(dir, err)
	for i, r := range group {
		if err != nil {
			r.result <- fmt.Errorf("journal commit: %w", err)
			continue
		}
		r.result <- named(dir, results[i])
	}
}

// named adds our own error to one of the driver's that callers act on.
// SQLite reports a quota, and a full NFS server, as an I/O error.
func named(dir string, err error) error {
	const sqliteIO, sqliteFull = 10, 13
	var driver *sqlite.Error
	if errors.As(err, &driver) && (driver.Code()&0xff == sqliteFull || driver.Code()&0xff == sqliteIO && ballast.Exhausted(dir)) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}

func applyOne(tx *sql.Tx, apply func(*sql.Tx) error, savepoint bool) (result, fatal error) {
	if !savepoint {
		return apply(tx), nil
	}
	if _, err := tx.Exec("SAVEPOINT one"); err != nil {
		return nil, err
	}
	result = apply(tx)
	if result != nil {
		if _, err := tx.Exec("ROLLBACK TO one"); err != nil {
			return nil, err
		}
	}
	_, err := tx.Exec("RELEASE one")
	return result, err
}
