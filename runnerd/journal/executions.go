package journal

import (
	"bytes"
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// ErrKeyReused is returned when an idempotency key comes with another request.
var ErrKeyReused = errors.New("journal: idempotency key used for another request")

// Accepted is a new execution to record.
type Accepted struct {
	Record *skerryv1.Execution
	// KeyHash is the hash of the request, compared when the key comes again.
	KeyHash []byte
	// Launch is what is needed to start it after a restart; dropped at its end.
	Launch []byte
}

// Accept records a new execution durably. When its idempotency key is known
// already, nothing is recorded and the first execution's id is returned.
func (j *Journal) Accept(ctx context.Context, a Accepted) (first string, err error) {
	err = j.update(ctx, func(tx *sql.Tx) error {
		first, err = j.accept(tx, a)
		return err
	})
	return first, err
}

func (j *Journal) accept(tx *sql.Tx, a Accepted) (first string, err error) {
	record, err := proto.Marshal(a.Record)
	if err != nil {
		return "", err
	}
	var key any
	if a.Record.IdempotencyKey != "" {
		key = a.Record.IdempotencyKey
		if first, err = findKey(tx.Stmt(j.stmt.findKeyInTx).QueryRow(a.Record.Agent, key), a.KeyHash); !errors.Is(err, ErrNotFound) {
			return first, err
		}
	}
	_, err = tx.Stmt(j.stmt.insert).Exec(a.Record.Id, a.Record.Agent, a.Record.Workspace, key, a.KeyHash, a.Record.State, record, a.Launch)
	if err == nil && a.Record.Workload != nil {
		_, err = tx.Exec("INSERT INTO jobs (agent, id) VALUES (?, ?)", a.Record.Agent, a.Record.Id)
	}
	return "", err
}

// FindKey gives the id of the execution that used this idempotency key.
func (j *Journal) FindKey(ctx context.Context, agent, key string, hash []byte) (string, error) {
	return findKey(j.stmt.findKey.QueryRowContext(ctx, agent, key), hash)
}

func findKey(row *sql.Row, hash []byte) (string, error) {
	var id string
	var have []byte
	switch err := scanRow(row, &id, &have); {
	case err != nil:
		return "", err
	case !bytes.Equal(have, hash):
		return "", fmt.Errorf("%w: first used by %s", ErrKeyReused, id)
	}
	return id, nil
}

// Save overwrites the record of an execution that has not ended.
func (j *Journal) Save(ctx context.Context, e *skerryv1.Execution) error {
	return j.put(ctx, e, j.stmt.save)
}

// Finish records the end of an execution under the next number and forgets how
// to launch it.
func (j *Journal) Finish(ctx context.Context, e *skerryv1.Execution) error {
	err := j.put(ctx, e, j.stmt.finish)
	if err == nil {
		j.notifyEnded()
	}
	return err
}

func (j *Journal) put(ctx context.Context, e *skerryv1.Execution, statement *sql.Stmt) error {
	record, err := proto.Marshal(e)
	if err != nil {
		return err
	}
	return j.update(ctx, func(tx *sql.Tx) error {
		result, err := tx.Stmt(statement).Exec(e.State, record, e.Id)
		if err != nil {
			return err
		}
		if n, err := result.RowsAffected(); err != nil || n != 1 {
			return fmt.Errorf("execution %s: %w", e.Id, errors.Join(err, ErrNotFound))
		}
		return nil
	})
}

// Execution reads one record.
func (j *Journal) Execution(ctx context.Context, id string) (*skerryv1.Execution, error) {
	return scanExecution(j.read.QueryRowContext(ctx, "SELECT record FROM executions WHERE id = ?", id))
}

// List gives the agent's executions, newest first. before limits to older ids;
// state "" means all.
func (j *Journal) List(ctx context.Context, agent, state, before string, limit int) ([]*skerryv1.Execution, error) {
	return query(ctx, j, scanExecution, listOfAgent(state), agent, state, cmp.Or(before, afterAllIDs), limit)
}

// afterAllIDs sorts after every id.
const afterAllIDs = "~"

// listOfAgent returns the query of List. For a state that is not terminal, it reads no finished record.
func listOfAgent(state string) string {
	const page = "agent = ?1 AND (?2 = '' OR state = ?2) AND id < ?3 ORDER BY id DESC LIMIT ?4"
	if state == skerryv1.StateQueued || state == skerryv1.StateRunning {
		return "SELECT record FROM executions INDEXED BY executions_open WHERE state IN ('queued', 'running') AND " + page
	}
	return "SELECT record FROM executions INDEXED BY executions_agent WHERE " + page
}

// listEnded returns the query of all agents' executions that ended in a state. Only the rare states have
// an index, which SQLite uses if the query repeats its condition. A deleted record has no agent.
func listEnded(state string) string {
	indexed := " AND state IN ('failed', 'cancelled', 'unknown')"
	if state == skerryv1.StateCompleted {
		indexed = ""
	}
	return "SELECT record FROM executions WHERE state = ?1 AND id < ?2 AND agent != ''" + indexed + " ORDER BY id DESC LIMIT ?3"
}

// ListEnded is like List, for all agents and a terminal state.
func ListEnded(ctx context.Context, j *Journal, state, before string, limit int) ([]*skerryv1.Execution, error) {
	return query(ctx, j, scanExecution, listEnded(state), state, cmp.Or(before, afterAllIDs), limit)
}

// Unfinished is an execution that had not ended when the runner stopped.
type Unfinished struct {
	Record *skerryv1.Execution
	Launch []byte
}

// Unfinished lists what had not ended, oldest first.
func (j *Journal) Unfinished(ctx context.Context) ([]Unfinished, error) {
	scan := func(row scanner) (o Unfinished, err error) {
		o.Record, err = scanRecord(row, &o.Launch)
		return o, err
	}
	return query(ctx, j, scan, "SELECT record, launch FROM executions WHERE state IN ('queued', 'running') AND id NOT IN (SELECT id FROM held) ORDER BY id")
}

func scanExecution(row scanner) (*skerryv1.Execution, error) { return scanRecord(row) }

// scanRecord reads an execution from the first column, and the other columns into rest.
func scanRecord(row scanner, rest ...any) (*skerryv1.Execution, error) {
	var record []byte
	if err := scanRow(row, append([]any{&record}, rest...)...); err != nil {
		return nil, err
	}
	e := &skerryv1.Execution{}
	if err := proto.Unmarshal(record, e); err != nil {
		return nil, fmt.Errorf("read execution: %w", err)
	}
	return e, nil
}

// Trim drops the output text of ended executions, whose logs are gone too.
// Their ids, keys and outcomes stay for ever.
func (j *Journal) Trim(ctx context.Context, ids []string) error {
	return j.update(ctx, func(tx *sql.Tx) error {
		for _, id := range ids {
			e, err := scanExecution(tx.QueryRow("SELECT record FROM executions WHERE id = ?", id))
			if errors.Is(err, ErrNotFound) {
				continue
			}
			if err != nil {
				return err
			}
			for _, o := range []*skerryv1.Output{e.Stdout, e.Stderr} {
				if o != nil {
					o.Text, o.OmittedBytes = "", o.TotalBytes
				}
			}
			record, err := proto.Marshal(e)
			if err != nil {
				return err
			}
			if _, err := tx.Exec("UPDATE executions SET record = ? WHERE id = ?", record, id); err != nil {
				return err
			}
		}
		return nil
	})
}

// LastExecution gives the newest id; "" when there is none.
func (j *Journal) LastExecution(ctx context.Context) (string, error) {
	var id sql.NullString
	err := j.read.QueryRowContext(ctx, "SELECT max(id) FROM executions").Scan(&id)
	return id.String, err
}
