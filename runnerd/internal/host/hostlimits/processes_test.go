package hostlimits

import (
	"fmt"
	"math"
	"testing"
	"testing/fstest"
)

func TestDefaultProcessesGrowWithTheHost(t *testing.T) {
	const unlimited = math.MaxInt64
	for name, c := range map[string]struct {
		present, usable int
		nproc           int64
		file, value     string
		want            int64
	}{
		"a small host":        {8, 8, unlimited, "", "", 4096},
		"128 CPUs":            {128, 128, unlimited, "proc/sys/kernel/pid_max", "131072", 16384},
		"a job on 192 CPUs":   {192, 16, unlimited, "sys/fs/cgroup/job/pids.max", "max", 24576},
		"no /sys":             {0, 64, unlimited, "", "", 8192},
		"few PIDs":            {192, 192, unlimited, "proc/sys/kernel/pid_max", "32768", 16384},
		"few threads":         {192, 192, unlimited, "proc/sys/kernel/threads-max", "20000", 10000},
		"TasksMax":            {192, 192, unlimited, "sys/fs/cgroup/job/pids.max", "12288", 6144},
		"a user's limit":      {192, 192, 16384, "", "", 8192},
		"never below the old": {192, 192, 4096, "", "", 4096},
	} {
		files := fstest.MapFS{"proc/self/cgroup": {Data: []byte("0::/job\n")}, "sys/devices/system/cpu/cpufreq": {}}
		if c.file != "" {
			files[c.file] = &fstest.MapFile{Data: []byte(c.value + "\n")}
		}
		for cpu := range c.present {
			files[fmt.Sprint("sys/devices/system/cpu/cpu", cpu)] = &fstest.MapFile{}
		}
		if got := (host{files: files, nproc: c.nproc}).defaultProcesses(c.usable); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
