package workspaces

import (
	"regexp"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
)

func TestReadsOfAnExpiredSnapshotSaySo(t *testing.T) {
	t.Parallel()
	d := devtest.NewWith(t, []string{"--fake-npus", "1"})
	ann, token := d.Agent("ann")
	bob, bobToken := d.Agent("bob")
	first := ann.Sh(t, "echo 1 > f")
	old, never := first.Snapshot.Digest, "sha256:"+strings.Repeat("ab", 32)
	job := regexp.MustCompile(`job_\w+`).FindString(d.CommandAs(token, "npu", "submit", "npu.smoke_test", "--wait", "5m"))
	for _, text := range []string{"2", "3", "4"} {
		ann.Write(t, "g"+text, text)
	}
	d.Prints(token, `history \(NOT_FOUND\)`, "file", "ls", "--snapshot", never) // nothing has expired yet
	d.CommandAs(token, "workspace", "prune", "--keep", "1")

	target := d.Client(d.CommandAs(token, "agent", "fork", "target")).Sh(t, "true").Workspace
	const expired = `(sha256:\w+|result) has expired: the runner's store.keep_snapshots`
	for _, line := range []string{
		"npu result " + job, "workspace diff", "workspace diff " + old, "workspace diff " + old[7:15], "workspace restore " + old,
		"file ls --snapshot " + old, "file cat f --snapshot " + old, "file grep 1 --snapshot " + old, "file get f " + t.TempDir() + " --snapshot " + old,
		"agent fork kid --snapshot " + old, "transfer start --wait " + first.Workspace + ":f " + target + " --snapshot " + old,
	} {
		d.Prints(token, expired, strings.Fields(line)...)
	}
	const unknown = `no snapshot \S+ in this workspace's history; if it was one of the older ones, it has expired: the runner's store.keep_snapshots`
	d.Prints(token, unknown, "file", "ls", "--snapshot", never)

	// Another agent's records are no evidence.
	for _, command := range []string{"touch a", "touch b", "touch c"} {
		bob.Sh(t, command)
	}
	d.CommandAs(bobToken, "workspace", "prune", "--keep", "1")
	d.Prints(bobToken, unknown, "file", "ls", "--snapshot", old)
}

func TestATakenNameOffersAFreeOne(t *testing.T) {
	t.Parallel()
	d := devtest.NewWith(t, nil)
	ann, token := d.Agent("ann")
	ann.Sh(t, "true")
	offer := regexp.MustCompile(`such as "(.+)"`)
	for _, taken := range []string{"trial", strings.Repeat("x", 63)} {
		d.CommandAs(d.Ready.Token, "token", "create", "--agent", taken, "--project", "elsewhere")
		for _, command := range [][]string{{"agent", "fork"}, {"token", "create", "--agent"}} {
			refusal := d.CommandAs(token, append(command, taken)...)
			free := offer.FindStringSubmatch(refusal)
			if free == nil || strings.Contains(refusal, "elsewhere") {
				t.Fatalf("%s: %s", command, refusal)
			}
			d.CommandAs(token, append(command, free[1])...)
			d.Prints(token, free[1], "agent", "list")
		}
	}
}
