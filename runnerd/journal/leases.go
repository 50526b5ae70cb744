package journal

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

// Leases of devices are kept after their end, for the accounting. Times are Unix
// milliseconds; ended is 0 while it lasts.
const leaseSchema = `
CREATE TABLE IF NOT EXISTS device_leases (
	id       TEXT PRIMARY KEY,
	agent    TEXT NOT NULL,
	workload TEXT NOT NULL,
	devices  INTEGER NOT NULL,
	began    INTEGER NOT NULL,
	ended    INTEGER NOT NULL DEFAULT 0,
	body     BLOB NOT NULL
) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS device_leases_open ON device_leases (id) WHERE ended = 0;
CREATE INDEX IF NOT EXISTS device_leases_ended ON device_leases (ended);
`

// keepLeases is how long ended leases are kept.
const keepLeases = 400 * 24 * time.Hour

// Lease is one hold of devices. ID is the execution's.
type Lease struct {
	ID, Agent, Workload string
	Devices             int
	Began               time.Time
	Body                []byte
}

// BeginLease records a lease, or does nothing where it is known.
func (j *Journal) BeginLease(ctx context.Context, l Lease) error {
	return j.exec(ctx, "INSERT INTO device_leases (id, agent, workload, devices, began, body) VALUES (?, ?, ?, ?, ?, ?) ON CONFLICT (id) DO NOTHING",
		l.ID, l.Agent, l.Workload, l.Devices, l.Began.UnixMilli(), l.Body)
}

// EndLease records the end of a lease that is open, and forgets very old ones.
func (j *Journal) EndLease(ctx context.Context, id string, at time.Time) error {
	return j.update(ctx, func(tx *sql.Tx) error {
		if _, err := tx.Exec("UPDATE device_leases SET ended = max(?, began) WHERE id = ? AND ended = 0", at.UnixMilli(), id); err != nil {
			return err
		}
		_, err := tx.Exec("DELETE FROM device_leases WHERE ended > 0 AND ended < ?", at.Add(-keepLeases).UnixMilli())
		return err
	})
}

// OpenLeases gives the bodies of all that have not ended.
func (j *Journal) OpenLeases(ctx context.Context) ([][]byte, error) {
	return query(ctx, j, scanBody, "SELECT body FROM device_leases WHERE ended = 0 ORDER BY id")
}

// PeekLeases is OpenLeases for another process than the daemon. It changes nothing,
// and a directory without a journal has no leases.
func PeekLeases(ctx context.Context, dir string) ([][]byte, error) {
	file := filepath.Join(dir, "journal.db")
	if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	db, err := open(file, 1, "&mode=ro")
	if err != nil {
		return nil, err
	}
	bodies, err := (&Journal{read: db}).OpenLeases(ctx)
	return bodies, errors.Join(err, db.Close())
}

// EachEnded gives whose share a lease counts to, device-seconds and end of the leases that ended after a time.
func (j *Journal) EachEnded(ctx context.Context, after time.Time, each func(payer string, deviceSeconds float64, ended time.Time)) error {
	rows, err := j.read.QueryContext(ctx, `SELECT coalesce(nullif(json_extract(CAST(body AS TEXT), '$.Request.Family'), ''), agent), devices * (ended - began) / 1000.0, ended
		FROM device_leases WHERE ended > ?`, after.UnixMilli())
	if err != nil {
		return fmt.Errorf("ended leases: %w", err)
	}
	defer func() { _ = rows.Close() }()
	for rows.Next() {
		var payer string
		var seconds float64
		var ended int64
		if err := rows.Scan(&payer, &seconds, &ended); err != nil {
			return fmt.Errorf("ended leases: %w", err)
		}
		each(payer, seconds, time.UnixMilli(ended))
	}
	return rows.Err()
}

// InstanceLease is the time for which an instance held devices.
type InstanceLease struct {
	Agent    string
	Devices  int
	From, To time.Time
}

// InstanceLeases returns the parts of the instances' own leases that are between two times.
func InstanceLeases(ctx context.Context, j *Journal, from, to time.Time) ([]InstanceLease, error) {
	scan := func(row scanner) (l InstanceLease, err error) {
		var began, ended int64
		err = row.Scan(&l.Agent, &l.Devices, &began, &ended)
		l.From, l.To = time.UnixMilli(began), time.UnixMilli(ended)
		return l, err
	}
	return query(ctx, j, scan, `SELECT agent, devices, max(began, ?1), min(CASE ended WHEN 0 THEN ?2 ELSE ended END, ?2)
		FROM device_leases WHERE id GLOB 'in_*' AND ?1 < ?2 AND began < ?2 AND (ended = 0 OR ended > ?1)`, from.UnixMilli(), to.UnixMilli())
}

// Use is what one agent used of devices by one workload.
type Use struct {
	Agent, Workload string
	Leases          int64
	// Seconds of all devices together, within the time asked about.
	Seconds float64
}

// DeviceUse sums up leases between two times; of open ones what passed until to.
// agent "": of all.
func (j *Journal) DeviceUse(ctx context.Context, agent string, from, to time.Time) ([]Use, error) {
	scan := func(row scanner) (u Use, err error) {
		err = row.Scan(&u.Agent, &u.Workload, &u.Leases, &u.Seconds)
		return u, err
	}
	all, err := query(ctx, j, scan, `SELECT agent, workload, count(*), sum(devices * (min(CASE ended WHEN 0 THEN ?2 ELSE ended END, ?2) - max(began, ?1))) / 1000.0
		FROM device_leases WHERE began < ?2 AND (ended = 0 OR ended > ?1) AND (?3 = '' OR agent = ?3) GROUP BY agent, workload ORDER BY agent, workload`,
		from.UnixMilli(), to.UnixMilli(), agent)
	if err != nil {
		return nil, fmt.Errorf("use of devices: %w", err)
	}
	return all, nil
}
