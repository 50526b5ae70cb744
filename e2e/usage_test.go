package e2e

import (
	"math"
	"regexp"
	"testing"
	"time"

	"connectrpc.com/connect"

	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// awaitUsage waits until the total that a token sees meets a condition.
func (d *dev) awaitUsage(token, what string, ok func(*skerryv1.UsageAmounts) bool) (total *skerryv1.UsageAmounts) {
	d.t.Helper()
	d.eventually(what, func() bool {
		res, err := rpc.NewUsageServiceClient(d.connection(token)).GetUsage(d.t.Context(), connect.NewRequest(&skerryv1.GetUsageRequest{FirstDay: d.firstDay()}))
		if err != nil {
			d.t.Fatal(err)
		}
		total = res.Msg.Total
		return ok(total)
	})
	return total
}

func (d *dev) firstDay() string { return time.Now().UTC().AddDate(0, 0, -1).Format(time.DateOnly) }

func TestUsageCountsOnceAcrossARestart(t *testing.T) {
	t.Parallel()
	d := newDevWith(t, []string{"--fake-npus", "2"})
	d.awaitOffered(t, 2)
	c, ann := d.agent("ann")
	_, bob := d.agent("bob")
	job := c.start(t, "for ((i = 0; i < 100000; i++)); do :; done; sleep 600", &skerryv1.RunOptions{Npu: 2, Background: true})
	early := d.awaitUsage(ann, "usage of the running job", func(u *skerryv1.UsageAmounts) bool {
		return u.DeviceHours > 0 && u.CpuHours > 0 && u.MemoryGibHours > 0
	})
	d.kill()
	d.start()
	d.awaitUsage(ann, "more usage after the restart", func(u *skerryv1.UsageAmounts) bool { return u.DeviceHours > early.DeviceHours })
	c = d.client(ann)
	d.cancel(c, job.Id)
	job = c.wait(t, job.Id)
	total := d.awaitUsage(ann, "the end of the job", func(u *skerryv1.UsageAmounts) bool { return u.Executions > 0 })
	ran, cpu := job.Times.Ended.AsTime().Sub(job.Times.Started.AsTime()).Seconds(), float64(job.Usage.UserCpuUs+job.Usage.SystemCpuUs)/1e6
	if total.Executions != 1 || math.Abs(total.DeviceHours*3600-2*ran) > 0.5 || math.Abs(total.CpuHours*3600-cpu) > 0.02 {
		t.Errorf("the job ran %v s on two devices and used %v s of CPU, but the usage is %v", ran, cpu, total)
	}
	d.prints(d.ready.Token, `(?m)^first_day,.*\n(.*\n)*[\d-]+,[\d-]+,default,,0\.\d+,0\.\d+,0\.\d+,\d+,1$`, "usage", "--from", d.firstDay(), "--by", "project", "--csv")
	d.prints(bob, `^PERIOD[^\n]*\n\S+ +TOTAL +- +0.000[^\n]* 0$`, "usage")
	d.prints(bob, "NOT_FOUND", "usage", "--agent", "ann")
	d.prints(bob, "--from: .* use a date", "usage", "--from", "yesterday")

	d.prints(d.ready.Token, "", "workspace", "delete", d.client(bob).sh(t, "true").Workspace, "--yes", "--undo-period", "0")
	d.awaitUsage(bob, "the usage of a deleted workspace", func(u *skerryv1.UsageAmounts) bool { return u.Executions == 1 })
	c.sh(t, "true")
	d.prints(d.ready.Token, "", "runner", "remove", "--force", "local")
	d.prints(ann, `"total":{[^}]*"executions":"2"`, "usage", "--from", d.firstDay(), "--json")
}

func TestQuotasOfHoursAndStorage(t *testing.T) {
	t.Parallel()
	d := newDev(t)
	root := d.ready.Token
	c, ann := d.agent("ann")
	_, bob := d.agent("bob")
	c.sh(t, "true")
	child := regexp.MustCompile(`sk_\w+`).FindString(d.prints(ann, "sk_", "agent", "fork", "child"))
	keyed := &skerryv1.RunOptions{IdempotencyKey: "first"}
	first := d.client(child).start(t, "head -c 3000000 /dev/zero >big; cp big other", keyed)
	d.client(child).wait(t, first.Id)
	d.awaitUsage(child, "the child's usage", func(u *skerryv1.UsageAmounts) bool { return u.CpuHours > 0 && u.StorageBytes >= 6e6 })

	d.prints(ann, "PERMISSION_DENIED", "quota", "set", "--agent", "ann", "--cpu-hours", "1")
	d.prints(root, "NOT_FOUND", "quota", "set", "--project", "defalt", "--cpu-hours", "1")
	d.prints(root, "--cpu-hours: ", "quota", "set", "--agent", "ann", "--cpu-hours", "NaN")
	d.prints(root, "cpu_hours$", "quota", "set", "--agent", "ann", "--cpu-hours", "1e-9")
	const spent = `agent ann has used \S+ of its quota of 1e-09 CPU hours per month; wait until .*QUOTA_EXCEEDED`
	d.prints(child, spent, "sh", "true")
	d.prints(ann, spent, "sh", "--idempotency-key", "new", "true")
	if again := d.client(child).start(t, "head -c 3000000 /dev/zero >big; cp big other", keyed); again.Id != first.Id {
		t.Error("a repeated key did not return its execution")
	}
	d.prints(child, `"agent":"ann".*"exceeded":\["cpu_hours"\]`, "quota", "list", "--json")
	d.prints(bob, `^PROJECT[^\n]*$`, "quota", "list")
	d.prints(bob, "^free", "sh", "echo free")
	d.prints(root, "RunShell +refused", "audit", "--agent", "child")

	d.prints(root, "", "quota", "unset", "all", "--agent", "ann")
	d.prints(root, "", "quota", "set", "--project", "default", "--device-hours", "0")
	d.prints(child, "^free", "sh", "echo free")
	d.prints(child, "quota of 0 device hours", "sh", "--npu", "1", "true")
	d.prints(root, "device_hours,storage_bytes$", "quota", "set", "--project", "default", "--storage", "1MiB")
	d.mcpHTTP(t, bob).shows("write_file", `{"path":"a","content":"a"}`, "^QUOTA_EXCEEDED.*project default")
	d.prints(child, `used \d.\d MiB .* of 1 MiB of storage; delete files`, "sh", "cp big third")
	d.prints(child, "QUOTA_EXCEEDED", "file", "put", "usage_test.go", "upload")
	d.prints(child, "", "file", "rm", "big")
	d.mcpHTTP(t, child).good("run_shell", map[string]any{"command": "rm other"})
	d.client(child).wantOutput(t, "echo free", nil, "free\n") // immediately, before the head is recorded
}
