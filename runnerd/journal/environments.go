package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Records of environments and revisions are kept as envmgr encodes them, beside
// what they are found by.
const environmentSchema = `
CREATE TABLE IF NOT EXISTS environments (
	id    TEXT PRIMARY KEY,
	agent TEXT NOT NULL,
	name  TEXT NOT NULL,
	body  BLOB NOT NULL,
	UNIQUE (agent, name)
) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS revisions (
	id          TEXT PRIMARY KEY,
	environment TEXT NOT NULL,
	agent       TEXT NOT NULL,
	building    INTEGER NOT NULL,
	idem_key    TEXT,
	body        BLOB NOT NULL
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS revisions_environment ON revisions (environment, id);
CREATE INDEX IF NOT EXISTS revisions_building ON revisions (id) WHERE building = 1;
CREATE UNIQUE INDEX IF NOT EXISTS revisions_idem ON revisions (agent, idem_key) WHERE idem_key IS NOT NULL;
`

// Environment is a record as it is stored. Name is in the form in which no two
// of one agent may be alike.
type Environment struct {
	ID, Agent, Name string
	Body            []byte
}

// Revision likewise.
type Revision struct {
	ID, Environment, Agent string
	Building               bool
	Key                    string // "": none
	Body                   []byte
	// End is what EndsAfter lists once the revision stops building. It may be nil.
	End *skerryv1.Execution
}

// ErrNameTaken is returned for an environment with another one's name.
var ErrNameTaken = errors.New("journal: another environment has this name")

// SaveEnvironment writes an environment, unless it is nil, and revisions, all or
// nothing.
func (j *Journal) SaveEnvironment(ctx context.Context, e *Environment, revisions ...Revision) error {
	defer j.notifyEnded()
	return j.update(ctx, func(tx *sql.Tx) error {
		if e != nil {
			var other string
			err := tx.QueryRow("SELECT id FROM environments WHERE agent = ? AND name = ? AND id <> ?", e.Agent, e.Name, e.ID).Scan(&other)
			if err == nil {
				return fmt.Errorf("%w: %s", ErrNameTaken, other)
			}
			if !errors.Is(err, sql.ErrNoRows) {
				return err
			}
			if _, err := tx.Exec("INSERT INTO environments (id, agent, name, body) VALUES (?, ?, ?, ?) ON CONFLICT (id) DO UPDATE SET name = excluded.name, body = excluded.body",
				e.ID, e.Agent, e.Name, e.Body); err != nil {
				return err
			}
		}
		for _, r := range revisions {
			if err := recordChangeEnd(tx, r); err != nil {
				return err
			}
			var key any
			if r.Key != "" {
				key = r.Key
			}
			if _, err := tx.Exec(`INSERT INTO revisions (id, environment, agent, building, idem_key, body) VALUES (?, ?, ?, ?, ?, ?)
				ON CONFLICT (id) DO UPDATE SET building = excluded.building, body = excluded.body`, r.ID, r.Environment, r.Agent, r.Building, key, r.Body); err != nil {
				return err
			}
		}
		return nil
	})
}

// EnvironmentBody gives the record of an environment.
func (j *Journal) EnvironmentBody(ctx context.Context, id string) ([]byte, error) {
	return j.body(ctx, "SELECT body FROM environments WHERE id = ?", id)
}

// EnvironmentBodies gives all records, by id.
func (j *Journal) EnvironmentBodies(ctx context.Context) ([][]byte, error) {
	return query(ctx, j, scanBody, "SELECT body FROM environments ORDER BY id")
}

// RevisionBody gives the record of a revision.
func (j *Journal) RevisionBody(ctx context.Context, id string) ([]byte, error) {
	return j.body(ctx, "SELECT body FROM revisions WHERE id = ?", id)
}

// RevisionByKey gives the revision that an agent's idempotency key made.
func (j *Journal) RevisionByKey(ctx context.Context, agent, key string) ([]byte, error) {
	return j.body(ctx, "SELECT body FROM revisions WHERE agent = ? AND idem_key = ?", agent, key)
}

// RevisionBodies gives those of an environment, by id.
func (j *Journal) RevisionBodies(ctx context.Context, environment string) ([][]byte, error) {
	return query(ctx, j, scanBody, "SELECT body FROM revisions WHERE environment = ? ORDER BY id", environment)
}

// BuildingRevisions gives those that are being built, by id.
func (j *Journal) BuildingRevisions(ctx context.Context) ([][]byte, error) {
	return query(ctx, j, scanBody, "SELECT body FROM revisions WHERE building = 1 ORDER BY id")
}

// DeleteEnvironment forgets an environment and its revisions.
func (j *Journal) DeleteEnvironment(ctx context.Context, id string) error {
	return j.update(ctx, func(tx *sql.Tx) error {
		_, err := tx.Exec("DELETE FROM revisions WHERE environment = ?", id)
		if err == nil {
			_, err = tx.Exec("DELETE FROM environments WHERE id = ?", id)
		}
		return err
	})
}

// DeleteRevisions forgets revisions.
func (j *Journal) DeleteRevisions(ctx context.Context, ids []string) error {
	return j.update(ctx, func(tx *sql.Tx) error {
		for _, id := range ids {
			if _, err := tx.Exec("DELETE FROM revisions WHERE id = ?", id); err != nil {
				return err
			}
		}
		return nil
	})
}

// RanIn tells whether an agent's execution was ever accepted in a workspace.
func (j *Journal) RanIn(ctx context.Context, agent, workspace string) (bool, error) {
	var ran bool
	err := j.read.QueryRowContext(ctx, "SELECT EXISTS (SELECT 1 FROM executions WHERE agent = ? AND workspace = ?)", agent, workspace).Scan(&ran)
	return ran, err
}

func (j *Journal) body(ctx context.Context, text string, args ...any) ([]byte, error) {
	return scanBody(j.read.QueryRowContext(ctx, text, args...))
}

func scanBody(row scanner) (body []byte, err error) {
	err = scanRow(row, &body)
	return body, err
}
