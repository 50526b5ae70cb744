package devices

import (
	"context"
	"fmt"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/meter"
	"skerry.internal/runnerd/journal"
)

// instancesMark is the cursor's key for the time up to which the instances' leases are counted.
const instancesMark = "instance-leases"

// ReportInstanceUsage adds the device hours of the leases that belong to no execution.
// A report that is lost or repeated changes nothing. d may be nil.
func (d *Devices) ReportInstanceUsage(ctx context.Context, from *skerryv1.UsageCursor, report *skerryv1.ReportUsageResponse) error {
	mark := from.GetRunning()[instancesMark]
	if mark != nil {
		report.Cursor.Running[instancesMark] = mark
	}
	if d == nil {
		return nil
	}
	now := d.ledger.reportTime()
	leases, err := journal.InstanceLeases(ctx, d.journal, time.UnixMicro(mark.GetThroughUnixUs()), now)
	if err != nil {
		return fmt.Errorf("leases of instances: %w", err)
	}
	sheet := meter.Sheet{}
	for _, l := range leases {
		sheet.Add(&skerryv1.Execution{Agent: l.Agent, Devices: make([]*skerryv1.DeviceUse, l.Devices)}, nil, meter.Reading{Started: l.From, At: l.To})
		report.Cursor.Running[instancesMark] = &skerryv1.UsageMark{ThroughUnixUs: now.UnixMicro()}
	}
	report.Rows = append(report.Rows, sheet.Rows()...)
	return nil
}
