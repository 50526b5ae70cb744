package hostlimits

import (
	"math"
	"strings"
	"testing"
	"testing/fstest"

	"skerry.internal/runnerd/internal/instance/occupancy"
)

func TestWhatLimitsInstances(t *testing.T) {
	const kylin, jit = "proc/sys/kernel/osrelease=4.19.90-ky10 ", "proc/sys/net/core/bpf_jit_"
	for _, c := range []struct {
		files        string
		root, chosen bool
		fit          int
		by           string
	}{
		{"proc/sys/kernel/pid_max=32768 proc/sys/fs/pipe-user-pages-soft=16384 proc/sys/fs/file-max=9223372036854775807", false, false, 1152, "instances.max"},
		{kylin + jit + "limit=33554432", true, true, 384, "net.core.bpf_jit_limit = 33554432"},
		{kylin + jit + "limit=134217728", true, false, 1152, "instances.max"},
		{kylin, false, false, 384, "net.core.bpf_jit_limit, assumed"},
		{kylin, false, true, 1152, "instances.max"},
		{kylin + jit + "enable=0", false, false, 1152, "instances.max"},
		{"proc/sys/fs/pipe-user-pages-hard=1200", false, false, 100, "fs.pipe-user-pages-hard"},
		{"proc/sys/fs/pipe-user-pages-hard=1200", true, false, 1152, "instances.max"},
		{"proc/sys/user/max_net_namespaces=0", false, false, 1152, "instances.max"},
		{"proc/sys/user/max_net_namespaces=100 proc/sys/user/max_mnt_namespaces=100", false, false, 37, "user.max_mnt"},
		{"proc/self/cgroup=0::/a/b sys/fs/cgroup/a/b/pids.max=max sys/fs/cgroup/a/pids.max=4915", true, false, 204, "pids.max"},
		{"proc/self/cgroup=3:pids:/ sys/fs/cgroup/pids/pids.max=20", true, false, 1, "pids.max"},
	} {
		files := fstest.MapFS{}
		for file := range strings.FieldsSeq("proc/sys/kernel/osrelease=6.6.0 " + c.files) {
			name, text, _ := strings.Cut(file, "=")
			files[name] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		limits := host{files, c.root, "arm64", 64 << 10, math.MaxInt64, 524288}.limits()
		if fit, by := occupancy.Fit(1152, c.chosen, limits); fit != c.fit || !strings.HasPrefix(by, c.by) {
			t.Errorf("%+v: %d by %s", c, fit, by)
		}
	}
}

func FuzzCgroups(f *testing.F) {
	f.Add("0::/../a\n1:pids:b")
	f.Fuzz(func(_ *testing.T, text string) {
		host{files: fstest.MapFS{"proc/self/cgroup": {Data: []byte(text)}}}.cgroupTasks()
	})
}
