package pstable

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

var (
	now  = time.Date(2026, 1, 2, 3, 4, 0, 0, time.UTC)
	list = &skerryv1.ListInstanceProcessesResponse{MemoryLimitBytes: 8 << 20, Processes: []*skerryv1.InstanceProcess{{Pid: 7, ParentPid: 1, State: "S",
		Name: "sh", Command: "sh -c a\n\x1b", Started: timestamppb.New(now.Add(-2 * time.Minute)), CpuMs: 66_000, ResidentBytes: 2 << 20, VirtualBytes: 4 << 20}}}
)

func TestOptionsChooseTheColumns(t *testing.T) {
	for args, want := range map[string]string{
		"":                     "[UID PID PPID C STIME TTY TIME CMD] [[root 7 1 55 03:02 ? 00:01:06 sh -c a ?]]",
		"waux":                 "[USER PID %CPU %MEM VSZ RSS TTY STAT START TIME COMMAND] [[root 7 55.0 25.0 4096 2048 ? S 03:02 1:06 sh -c a ?]]",
		"-A":                   "[PID TTY TIME CMD] [[7 ? 00:01:06 sh]]",
		"-eopid,user":          "[PID USER] [[7 root]]",
		"axo pid -o etime=AGE": "[PID AGE] [[7 02:00]]",
		"-u root":              `option "-u"`,
		"--sort=pid":           `option "--sort=pid"`,
		"-o wchan":             `column "wchan"`,
		"-o":                   `column ""`,
	} {
		f, err := Parse(args)
		table := f.Table(list, now)
		if got := fmt.Sprint(table.Titles, table.Processes, err); !strings.Contains(got, want) {
			t.Errorf("%q: got %s", args, got)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add("-eo pid=A,%cpu ww")
	f.Fuzz(func(t *testing.T, args string) {
		if format, err := Parse(args); err == nil && len(format.Table(list, now).Processes[0]) == 0 {
			t.Error("the table has no column")
		}
	})
}
