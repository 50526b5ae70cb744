package meter

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestLongJobCountsInItsDaysHoweverOftenItIsRead(t *testing.T) {
	start := time.Date(2026, 3, 1, 18, 0, 0, 0, time.UTC)
	const length = 36 * time.Hour
	for want, command := range map[string]*skerryv1.Command{
		"2026-03-01 3.00 6.00 12.00 0;2026-03-02 12.00 24.00 48.00 0;2026-03-03 3.00 6.00 12.00 1;":      nil,
		"2026-03-01 24.00 48.00 12.00 0;2026-03-02 96.00 192.00 48.00 0;2026-03-03 24.00 48.00 12.00 1;": {Cpus: 4, MemoryBytes: 8 << 30},
	} {
		e := &skerryv1.Execution{Agent: "ann", Command: command, Devices: []*skerryv1.DeviceUse{{}, {Kind: "fake", Fault: "its own"}, {Fault: "its instance's"}},
			Usage: &skerryv1.Usage{UserCpuUs: uint64((length / 2).Microseconds()), MaxRssBytes: 1 << 30},
			Times: &skerryv1.Times{Started: timestamppb.New(start), Ended: timestamppb.New(start.Add(length))}}
		for _, every := range []time.Duration{length, 7 * time.Hour, time.Minute} {
			sheet, got := Sheet{}, ""
			var mark *skerryv1.UsageMark
			for age := every; age < length; age += every {
				mark = sheet.Add(e, mark, Reading{Started: start, At: start.Add(age), CPU: age / 2, Memory: 1 << 30})
			}
			sheet.AddEnded(e, mark)
			for _, r := range sheet.Rows() {
				got += fmt.Sprintf("%s %.2f %.2f %.2f %d;", r.Day, r.Used.CpuHours, r.Used.MemoryGibHours, r.Used.DeviceHours, r.Used.Executions)
			}
			if got != want {
				t.Errorf("read every %v: got %s, want %s", every, got, want)
			}
		}
	}
}
