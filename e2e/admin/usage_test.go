package admin

import (
	"math"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// awaitUsage waits until the total that a token sees meets a condition.
func awaitUsage(d *devtest.Dev, token, what string, ok func(*skerryv1.UsageAmounts) bool) (total *skerryv1.UsageAmounts) {
	d.T.Helper()
	d.Eventually(what, func() bool {
		res, err := rpc.NewUsageServiceClient(d.Connection(token)).GetUsage(d.T.Context(), connect.NewRequest(&skerryv1.GetUsageRequest{FirstDay: firstDay(d)}))
		if err != nil {
			d.T.Fatal(err)
		}
		total = res.Msg.Total
		return ok(total)
	})
	return total
}

func firstDay(d *devtest.Dev) string { return time.Now().UTC().AddDate(0, 0, -1).Format(time.DateOnly) }

//skerry:test quick
func TestUsageCountsOnceAcrossARestart(t *testing.T) {
	t.Parallel()
	d := devtest.NewWith(t, []string{"--fake-npus", "2"})
	c, ann := d.Agent("ann")
	_, bob := d.Agent("bob")
	job := c.Start(t, "for ((i = 0; i < 100000; i++)); do :; done; sleep 600", &skerryv1.RunOptions{Npu: 2, Background: true})
	early := awaitUsage(d, ann, "usage of the running job", func(u *skerryv1.UsageAmounts) bool {
		return u.DeviceHours > 0 && u.CpuHours > 0 && u.MemoryGibHours > 0
	})
	d.Kill()
	d.Start()
	awaitUsage(d, ann, "more usage after the restart", func(u *skerryv1.UsageAmounts) bool { return u.DeviceHours > early.DeviceHours })
	c = d.Client(ann)
	d.Cancel(c, job.Id)
	job = c.Wait(t, job.Id)
	total := awaitUsage(d, ann, "the end of the job", func(u *skerryv1.UsageAmounts) bool { return u.Executions > 0 })
	ran, cpu := job.Times.Ended.AsTime().Sub(job.Times.Started.AsTime()).Seconds(), float64(job.Usage.UserCpuUs+job.Usage.SystemCpuUs)/1e6
	if total.Executions != 1 || math.Abs(total.DeviceHours*3600-2*ran) > 0.5 || math.Abs(total.CpuHours*3600-cpu) > 0.02 {
		t.Errorf("the job ran %v s on two devices and used %v s of CPU, but the usage is %v", ran, cpu, total)
	}
	d.Prints(d.Ready.Token, `(?m)^first_day,.*\n(.*\n)*[\d-]+,[\d-]+,default,,0\.\d+,0\.\d+,0\.\d+,\d+,1$`, "usage", "--from", firstDay(d), "--by", "project", "--csv")
	d.Prints(bob, `^PERIOD[^\n]*\n\S+ +TOTAL +- +0.000[^\n]* 0$`, "usage")
	d.Prints(bob, "NOT_FOUND", "usage", "--agent", "ann")
	d.Prints(bob, "--from: .* use a date", "usage", "--from", "yesterday")

	d.Prints(d.Ready.Token, "", "workspace", "delete", d.Client(bob).Sh(t, "true").Workspace, "--yes", "--undo-period", "0")
	awaitUsage(d, bob, "the usage of a deleted workspace", func(u *skerryv1.UsageAmounts) bool { return u.Executions == 1 })
	c.Sh(t, "true")
	d.Prints(d.Ready.Token, "", "runner", "remove", "--force", "local")
	d.Prints(ann, `"total":{[^}]*"executions":"2"`, "usage", "--from", firstDay(d), "--json")
}

func TestQuotasOfHoursAndStorage(t *testing.T) {
	t.Parallel()
	d := devtest.New(t)
	root := d.Ready.Token
	c, ann := d.Agent("ann")
	_, bob := d.Agent("bob")
	c.Sh(t, "true")
	child := regexp.MustCompile(`sk_\w+`).FindString(d.Prints(ann, "sk_", "agent", "fork", "child"))
	keyed := &skerryv1.RunOptions{IdempotencyKey: "first"}
	first := d.Client(child).Start(t, "head -c 3000000 /dev/zero >big; cp big other", keyed)
	d.Client(child).Wait(t, first.Id)
	awaitUsage(d, child, "the child's usage", func(u *skerryv1.UsageAmounts) bool { return u.CpuHours > 0 && u.StorageBytes >= 6e6 })

	d.Prints(ann, "PERMISSION_DENIED", "quota", "set", "--agent", "ann", "--cpu-hours", "1")
	d.Prints(root, "NOT_FOUND", "quota", "set", "--project", "defalt", "--cpu-hours", "1")
	d.Prints(root, "--cpu-hours: ", "quota", "set", "--agent", "ann", "--cpu-hours", "NaN")
	d.Prints(root, "cpu_hours$", "quota", "set", "--agent", "ann", "--cpu-hours", "1e-9")
	const spent = `agent ann has used \S+ of its quota of 1e-09 CPU hours per month; wait until .*QUOTA_EXCEEDED`
	d.Prints(child, spent, "sh", "true")
	d.Prints(ann, spent, "sh", "--idempotency-key", "new", "true")
	if again := d.Client(child).Start(t, "head -c 3000000 /dev/zero >big; cp big other", keyed); again.Id != first.Id {
		t.Error("a repeated key did not return its execution")
	}
	d.Prints(child, `"agent":"ann".*"exceeded":\["cpu_hours"\]`, "quota", "list", "--json")
	d.Prints(bob, `^PROJECT[^\n]*$`, "quota", "list")
	d.Prints(bob, "^free", "sh", "echo free")
	d.Prints(root, "RunShell +refused", "audit", "--agent", "child")

	d.Prints(root, "", "quota", "unset", "all", "--agent", "ann")
	d.Prints(root, "", "quota", "set", "--project", "default", "--device-hours", "0")
	d.Prints(child, "^free", "sh", "echo free")
	d.Prints(child, "quota of 0 device hours", "sh", "--npu", "1", "true")
	d.Prints(root, "device_hours,storage_bytes$", "quota", "set", "--project", "default", "--storage", "1MiB")
	d.MCPOverHTTP(t, bob).Shows("write_file", `{"path":"a","content":"a"}`, "^QUOTA_EXCEEDED.*project default")
	d.Prints(child, `used \d.\d MiB .* of 1 MiB of storage; delete files`, "sh", "cp big third")
	d.Prints(child, "QUOTA_EXCEEDED", "file", "put", devtest.WriteFile(t, filepath.Join(t.TempDir(), "upload"), "text\n"), "upload")
	d.Prints(child, "", "file", "rm", "big")
	d.MCPOverHTTP(t, child).Good("run_shell", map[string]any{"command": "rm other"})
	d.Client(child).WantOutput(t, "echo free", nil, "free\n") // immediately, before the head is recorded
}

func TestUsageCountsAnInstancesChipsOnce(t *testing.T) {
	t.Parallel()
	d := devtest.NewWith(t, []string{"--fake-npus", "2"})
	d.AwaitChips(t, "ff")
	m := d.MachinesOf(t, "ann")
	x := m.Start(&skerryv1.InstanceSpec{Npu: 2})
	awaitUsage(d, m.Token, "usage of the running instance", func(u *skerryv1.UsageAmounts) bool { return u.DeviceHours > 0 })
	d.Kill()
	d.Start()
	x.Halt()
	c := m.Client()
	awaitUsage(d, m.Token, "the lease's time", func(u *skerryv1.UsageAmounts) bool {
		// The lease grows until its end is committed, so read it each time.
		leased := devtest.Succeed(t, c.NPU.GetDeviceUsage, &skerryv1.GetDeviceUsageRequest{Runner: "local"}).Usage[0].DeviceSeconds
		return math.Abs(u.DeviceHours*3600-leased) < 0.01
	})
}
