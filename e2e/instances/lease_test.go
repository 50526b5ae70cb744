package instances

import (
	"fmt"
	"path/filepath"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/imagetest"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func leaseImage(t *testing.T) imagetest.Image {
	return imagetest.Busybox(t).With(t, imagetest.Text("etc/passwd", 0o644, "root:x:0:0::/root:/bin/sh\nann:x:1000:1000::/tmp:/bin/sh\n"),
		imagetest.Text("etc/group", 0o644, "root:x:0:\nann:x:1000:\nlab:x:77:ann\n"))
}

func TestALeaseRunsLikeAChild(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) *devtest.Dev{
		"default": func(t *testing.T) *devtest.Dev { return devtest.NewWith(t, []string{"--fake-npus", "2"}) },
		"range": func(t *testing.T) *devtest.Dev {
			return newDevInGroups(t, 54571, true, "--groups UID", "--fake-npus", "2")
		},
		"single": func(t *testing.T) *devtest.Dev { return devtest.NewSingleIDDev(t, nil, "--fake-npus", "2") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := start(t)
			d.AwaitChips(t, "ff")
			m := d.Machines(t, d.Ready.Token)
			checkLease(m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", leaseImage(t)), User: "ann", LeaseNpu: 2}))
			checkLease(m.Start(&skerryv1.InstanceSpec{LeaseNpu: 2}))
			m.Start(&skerryv1.InstanceSpec{Image: "box", ReadOnlyRoot: true, LeaseNpu: 1}).Prints("PATH=/usr/local/bin:/bin; skerry-lease id -u", "0\n")
			// A file that a lease made there could keep the instance from being deleted.
			if held, _ := filepath.Glob(filepath.Join(d.Dir, "data/runner/instances/*/lease/held*")); len(held) != 3 {
				t.Errorf("want one file for each instance: %v", held)
			}
		})
	}
}

func checkLease(x devtest.Machine) {
	x.Prints(`sh -lc "skerry-lease --npu 2 -- ls /dev" | grep npu; ls /dev | grep -c npu; :`, "fakenpu0\nfakenpu1\n0\n")
	x.Prints(`cd /tmp; umask 027; unset HOME; export A=$(printf 'a\377'); echo 'id; pwd; umask; echo "$A $1 ${HOME-none}"; cat; echo e >&2; echo f >&7; exit 75' >show; chmod +x show
		echo in | ./show "$A" >direct 2>&1 7>&1; echo in | skerry-lease ./show "$A" >leased 2>&1 7>&1; echo $?; cmp direct leased || cat direct leased`, "75\n")
	x.Prints(`FAKE_VISIBLE_DEVICES=5 skerry-lease skerry-lease sh -c 'echo $FAKE_VISIBLE_DEVICES; skerry-lease --npu 2 true; echo $?; kill -SEGV $$'; echo $?
		skerry-lease missing; echo $?; skerry-lease /etc/passwd; echo $?; skerry-lease --npu 3 true; echo $?`, "0\n125\n139\n127\n126\n125\n")
	x.Prints(`cd /tmp; mkfifo up; skerry-lease sh -c 'trap "echo caught; kill \$!; exit 3" TERM; sleep 1000 & echo >up; wait' & read line <up; kill $!; wait $!; echo $?`, "caught\n3\n")
}

// holdChip returns when a lease has the chip. Its command ends with a line in /tmp/go.
func holdChip(x devtest.Machine) {
	x.Prints(`cd /tmp; rm -f up go; mkfifo up go
		(skerry-lease sh -c 'echo ran; echo >up; read line <go; exit 4' & echo $! >pid; wait $!; echo code $?) >log 2>&1 &
		read line <up; until [ -s pid ]; do sleep 0.05; done`, "")
}

const awaitLeaseLog = "until grep -q code /tmp/log; do sleep 0.05; done; cat /tmp/log"

func queueForChip(x devtest.Machine) {
	awaitQueued(x, 0)
	x.Prints("(skerry-lease echo ran; echo code $?) >/tmp/log 2>&1 &", "")
	awaitQueued(x, 1)
}

func awaitQueued(x devtest.Machine, n int) {
	x.D.Eventually(fmt.Sprint(n, " leases are queued"), func() bool {
		return len(devtest.Succeed(x.T, x.Client().Executions.ListExecutions, &skerryv1.ListExecutionsRequest{Instance: x.ID, State: skerryv1.StateQueued}).Executions) == n
	})
}

//skerry:test exempt=restarted: it chooses when the daemon is killed, and a restart can outlast its wait of one second for a chip
func TestI8LeasesThroughKills(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewNPUs(t, "1")
	m := d.MachinesOf(t, "ann")
	holder, waiter := m.Start(&skerryv1.InstanceSpec{LeaseNpu: 1}), m.Start(&skerryv1.InstanceSpec{LeaseNpu: 1})
	holdChip(holder)
	waiter.Prints("skerry-lease --wait 1 echo ran; echo $?", "75\n")
	queueForChip(waiter)
	d.Kill()
	d.Start()
	waiter.Prints("cat /tmp/log", "")
	holder.Prints("echo >/tmp/go;"+awaitLeaseLog, "ran\ncode 4\n")
	waiter.Prints(awaitLeaseLog, "ran\ncode 0\n")

	// Neither a dead caller nor a paused one keeps the chip.
	holder.Prints("rm /tmp/pid", "")
	holdChip(holder)
	queueForChip(waiter)
	devtest.Succeed(t, m.API().PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: waiter.ID})
	holder.Prints("kill -9 $(cat /tmp/pid); skerry-lease echo next", "next\n")
	waiter.Resume()
	waiter.Prints(awaitLeaseLog, "ran\ncode 0\n")

	holdChip(holder)
	holder.Halt()
	holder.Resume()
	holder.Prints("skerry-lease echo resumed", "resumed\n")
}

func TestALeaseStaysWithinItsTokensRights(t *testing.T) {
	t.Parallel()
	d, _ := devtest.NewNPUs(t, "1")
	first := devtest.Succeed(t, d.Admin().Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "ann"})
	token := func(permissions ...string) devtest.Machines {
		return d.Machines(t, devtest.Succeed(t, d.Admin().Tokens.CreateToken, &skerryv1.CreateTokenRequest{Subject: "ann", Permissions: permissions}).Secret)
	}
	ann, narrow := token(), token(skerryv1.PermissionShell)
	x := ann.Adopt(devtest.Succeed(t, d.Machines(t, first.Secret).API().StartInstance, &skerryv1.StartInstanceRequest{Spec: &skerryv1.InstanceSpec{LeaseNpu: 1}}).Instance.Id)
	x.Prints("skerry-lease echo ran", "ran\n")
	refuseSpec(narrow, &skerryv1.InstanceSpec{LeaseNpu: 1}, problem.PermissionDenied, "npu")
	devtest.Refuse(t, narrow.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: "true", Options: x.Options()}, problem.PermissionDenied, "npu")
	shell := devtest.Succeed(t, ann.Client().Executions.RunShell, &skerryv1.RunShellRequest{Command: "sh",
		Options: &skerryv1.RunOptions{Instance: x.ID, Background: true, Interactive: &skerryv1.Interactive{Stdin: true}}}).Execution
	devtest.Refuse(t, narrow.Client().Executions.WriteInput, &skerryv1.WriteInputRequest{ExecutionId: shell.Id, Data: []byte("x")}, problem.PermissionDenied, "npu")
	ann.Start(nil).Prints("ls /.skerry/lease; (exec -a skerry-lease /.skerry/init true); echo $?", "125\n")

	const attempt = "(skerry-lease echo ran; echo code $?) 2>&1 | grep -oE '^ran|revoked|device.hours|code .*' | uniq"
	devtest.Succeed(t, d.Admin().Tokens.RevokeToken, &skerryv1.RevokeTokenRequest{TokenId: first.Token.Id})
	x.Prints(attempt, "revoked\ncode 125\n")
	x.Resume()
	x.Prints(attempt, "ran\ncode 0\n")
	devtest.Succeed(t, skerryv1connect.NewUsageServiceClient(d.Connection(d.Ready.Token)).SetQuota, &skerryv1.SetQuotaRequest{Quota: &skerryv1.Quota{Agent: "ann", DeviceHours: new(0.0)}})
	x.Prints(attempt, "device hours\ncode 125\n")
}

// A login has its primary group among its supplementary ones, and that is the image's group 0.
func TestI7ALeaseHasOnlyItsCallersGroups(t *testing.T) {
	t.Parallel()
	d := newDevInGroups(t, 54573, true, "--groups UID,54574", "--fake-npus", "1")
	d.AwaitChips(t, "f")
	m := d.Machines(t, d.Ready.Token)
	image := m.Load("box", leaseImage(t).With(t, imagetest.Text("hidden-tests", 0o640, "answers\n")))
	const look = "id -G; cat /hidden-tests 2>/dev/null || echo denied"
	m.Start(&skerryv1.InstanceSpec{Image: image, User: "ann", LeaseNpu: 1}).Prints("skerry-lease sh -c '"+look+"'", "1000 77\ndenied\n")
	m.Start(&skerryv1.InstanceSpec{Image: image, User: "ann", Npu: 1}).Prints(look, "1000 77\ndenied\n")
}

// With this /etc/passwd, the name that ann's skerry-lease claims is root's.
func TestI7ALeaseDoesNotChangeItsCallersUser(t *testing.T) {
	t.Parallel()
	d := newOrdinaryDev(t, 54572, true, "--fake-npus", "1")
	d.AwaitChips(t, "f")
	m := d.Machines(t, d.Ready.Token)
	image := imagetest.Busybox(t).With(t, imagetest.Text("etc/passwd", 0o644, "root:x:0:0::/:/bin/sh\nroot:x:1000:1000::/:/bin/sh\n"))
	m.Start(&skerryv1.InstanceSpec{Image: m.Load("box", image), User: "1000", LeaseNpu: 1}).Prints("skerry-lease id -u 2>&1 | cut -d';' -f1",
		"skerry-lease: the command cannot get your user and group\n")
}
