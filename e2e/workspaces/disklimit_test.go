package workspaces

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/api/ending"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

var smallBudget = []string{"SKERRY_RUNNERD_STORE_DISK_LIMIT=190MiB", "SKERRY_RUNNERD_STORE_MIN_FREE=40MiB"}

func TestBurstBeyondTheDiskLimitCostsOnlyItsNewFiles(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, smallBudget...)
	ann, _ := d.Agent("ann")
	bob, token := d.Agent("bob")
	bystander := ann.Start(t, "head -c 2M /dev/urandom >new; echo written; sleep 3600", nil)
	d.Eventually("the bystander writes", func() bool { return ann.Log(t, bystander.Id, "") != "" })
	bob.Sh(t, "head -c 3M /dev/urandom >old; head -c 3M /dev/urandom >renamed")
	d.Prints(token, `190.0 MiB`, "workspace", "storage")
	// One process makes all the files. With a process for each, a busy host is so slow that the runner stops them below the limit.
	const manyFiles = `python3 -c 'import os
for i in range(26): os.posix_fallocate(os.open(f"big{i}", os.O_CREAT | os.O_WRONLY, 0o644), 0, 10 << 20)'`
	for _, burst := range []string{
		"fallocate -l 260M big",
		"mkdir dir; fallocate -l 260M dir/big; sleep 3600",
		"touch old; mv renamed moved; " + manyFiles,
	} {
		e := bob.Wait(t, bob.Start(t, "echo kept >log; "+burst, nil).Id)
		if v := e.Verdict; v.Cause != ending.Disk || v.Limit != "disk_limit" || !strings.Contains(v.Detail, "big") {
			t.Errorf("%s: %v", burst, v)
		}
		bob.WantOutput(t, "test $(du -sm . | cut -f1) -lt 100 && rm -rf big* dir && cat log", nil, "kept\n")
	}
	bob.WantOutput(t, "ls", nil, "log\nmoved\nold\n")
	if e := ann.Get(t, bystander.Id); e.State != skerryv1.StateRunning {
		t.Errorf("the bystander is %s: %v", e.State, e.Verdict)
	}
	ann.WantOutput(t, "ls", devtest.Beside(), "new\n")
}

func TestCommitDoesNotPassTheDiskLimit(t *testing.T) {
	t.Parallel()
	d := devtest.New(t, smallBudget...)
	ann, _ := d.Agent("ann")
	bob, token := d.Agent("bob")
	ann.Sh(t, "true")
	e := bob.Start(t, "echo waiting; until [ -e big ]; do sleep 0.05; done", nil)
	d.Eventually("the command waits", func() bool { return bob.Log(t, e.Id, "") != "" })
	// The file appears at once, because the runner would stop a slow writer before it is too large.
	big, content := filepath.Join(d.Dir, "big"), make([]byte, 95<<20)
	_, _ = rand.Read(content) // it never fails
	devtest.WriteFile(t, big, string(content))
	if err := os.Rename(big, filepath.Join(d.DataDirOf(bob.Get(t, e.Id)), "workspaces", e.Workspace, "tree/big")); err != nil {
		t.Fatal(err)
	}
	d.Eventually("the commit fails", func() bool { return strings.Contains(bob.Get(t, e.Id).Problem, "could not be committed") })
	d.Prints(token, "", "file", "rm", "big")
	bob.Wait(t, e.Id)
	d.Eventually("the store's copy is freed", func() bool {
		_, err := ann.TryShell(t, "true", nil)
		return err == nil
	})
}
