package journal

import (
	"cmp"
	"context"
	"database/sql"
	"errors"

	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// A held execution waits in the leader's queue. It runs on a pilot, on a runner that its workspace visits, or here.
const heldSchema = `
CREATE TABLE IF NOT EXISTS held (
	id      TEXT PRIMARY KEY,
	agent   TEXT NOT NULL,
	pilot   TEXT NOT NULL DEFAULT '',
	entry   BLOB NOT NULL,
	request BLOB NOT NULL
);
`

// Limits of held executions.
const (
	MaxHeldPerAgent = 256
	MaxHeld         = 10_000
	MaxHeldBytes    = 1 << 30
)

// ErrHeldFull is returned by Hold at one of the limits.
var ErrHeldFull = errors.New("journal: too many held executions")

// Hold is Accept for an execution that another runner will run. a.Launch is its request.
func (j *Journal) Hold(ctx context.Context, a Accepted, held *skerryv1.Held) (first string, err error) {
	entry, err := proto.Marshal(held)
	if err != nil {
		return "", err
	}
	request := a.Launch
	a.Launch = nil
	err = j.update(ctx, func(tx *sql.Tx) error {
		if first, err = j.accept(tx, a); err != nil || first != "" {
			return err
		}
		var all, own, size int
		err := tx.QueryRow("SELECT count(*), coalesce(sum(agent = ?), 0), coalesce(sum(length(request)), 0) FROM held", held.Agent).Scan(&all, &own, &size)
		if err != nil {
			return err
		}
		if all >= MaxHeld || own >= MaxHeldPerAgent || size+len(request) > MaxHeldBytes {
			return ErrHeldFull
		}
		_, err = tx.Exec("INSERT INTO held (id, agent, entry, request) VALUES (?, ?, ?, ?)", held.Id, held.Agent, entry, request)
		return err
	})
	return first, err
}

// AcceptHeld is Accept for an execution that has its id from Hold, here or on another runner. If the id is
// known here, and is no longer held without a pilot, nothing is recorded and that id is returned.
func (j *Journal) AcceptHeld(ctx context.Context, a Accepted) (first string, err error) {
	record, err := proto.Marshal(a.Record)
	if err != nil {
		return "", err
	}
	err = j.update(ctx, func(tx *sql.Tx) error {
		err := scanRow(tx.QueryRow("DELETE FROM held WHERE id = ? AND agent = ? AND pilot = '' RETURNING id", a.Record.Id, a.Record.Agent), new(string))
		if err == nil {
			_, err = tx.Exec("UPDATE executions SET record = ?, launch = ? WHERE id = ?", record, a.Launch, a.Record.Id)
			return err
		}
		if errors.Is(err, ErrNotFound) {
			err = scanRow(tx.QueryRow("SELECT id FROM executions WHERE id = ?", a.Record.Id), &first)
		}
		if errors.Is(err, ErrNotFound) {
			first, err = j.accept(tx, a)
		}
		return err
	})
	return first, err
}

// Held lists held executions after an id, oldest first.
func (j *Journal) Held(ctx context.Context, after string, limit int) ([]*skerryv1.Held, error) {
	return query(ctx, j, scanHeld, "SELECT entry, pilot FROM held WHERE id > ? ORDER BY id LIMIT ?", after, limit)
}

// HeldEntry returns one held execution, or ErrNotFound.
func (j *Journal) HeldEntry(ctx context.Context, id string) (*skerryv1.Held, error) {
	found, err := query(ctx, j, scanHeld, "SELECT entry, pilot FROM held WHERE id = ?", id)
	if err != nil || len(found) == 0 {
		return nil, cmp.Or(err, ErrNotFound)
	}
	return found[0], nil
}

func scanHeld(row scanner) (*skerryv1.Held, error) {
	var entry []byte
	var pilot string
	held := &skerryv1.Held{}
	err := errors.Join(row.Scan(&entry, &pilot), proto.Unmarshal(entry, held))
	held.Pilot = pilot
	return held, err
}

// AssignHeld records the pilot of a held execution, or none, and returns its request.
// It returns ErrNotFound if the execution has ended or has another pilot.
func (j *Journal) AssignHeld(ctx context.Context, id, pilot string) (request []byte, err error) {
	err = j.update(ctx, func(tx *sql.Tx) error {
		return scanRow(tx.QueryRow("UPDATE held SET pilot = ?1 WHERE id = ?2 AND (?1 = '' OR pilot IN ('', ?1)) RETURNING request", pilot, id), &request)
	})
	return request, err
}

// DropHeld forgets a held execution and its idempotency key.
func (j *Journal) DropHeld(ctx context.Context, id string) error {
	return j.update(ctx, func(tx *sql.Tx) error {
		for _, query := range []string{"DELETE FROM jobs WHERE (agent, id) IN (SELECT agent, id FROM held WHERE id = ?)",
			"DELETE FROM executions WHERE id IN (SELECT id FROM held WHERE id = ?)", "DELETE FROM held WHERE id = ?"} {
			if _, err := tx.Exec(query, id); err != nil {
				return err
			}
		}
		return nil
	})
}

// Import records a finished execution of another runner. Only a held one gets an end
// number, since its end is reported from here. An existing final record stays.
func (j *Journal) Import(ctx context.Context, e *skerryv1.Execution) error {
	record, err := proto.Marshal(e)
	if err != nil {
		return err
	}
	defer j.notifyEnded()
	return j.update(ctx, func(tx *sql.Tx) error {
		err := tx.QueryRow("DELETE FROM held WHERE id = ? AND agent = ? RETURNING id", e.Id, e.Agent).Scan(new(string))
		if errors.Is(err, sql.ErrNoRows) {
			_, err = tx.Exec("INSERT OR IGNORE INTO executions (id, agent, workspace, state, record) VALUES (?, ?, ?, ?, ?)", e.Id, e.Agent, e.Workspace, e.State, record)
		} else if err == nil {
			_, err = tx.Stmt(j.stmt.finish).Exec(e.State, record, e.Id)
		}
		return err
	})
}
