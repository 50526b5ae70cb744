//go:build bench

package workspaces

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/e2e/internal/devtest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

var checkpointMiB = flag.Int64("checkpoint-mib", 2048, "size of the checkpoint in MiB")

func writeCheckpoint(path string) string {
	return fmt.Sprintf("head -c %dM /dev/urandom > %s", *checkpointMiB, path)
}

// hostSeconds times a script on the host, without the writeback of earlier work.
func hostSeconds(t *testing.T, script string, args ...string) float64 {
	syscall.Sync()
	start := time.Now()
	if out, err := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", script}, args...)...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	return time.Since(start).Seconds()
}

// seconds times a command, which must succeed.
func seconds(t *testing.T, c *devtest.Client, command string, o *skerryv1.RunOptions) (float64, *skerryv1.Execution) {
	start := time.Now()
	e := c.Wait(t, c.Start(t, command, o).Id)
	if e.State != skerryv1.StateCompleted {
		t.Fatal(e)
	}
	return time.Since(start).Seconds(), e
}

// TestMeasureCheckpoint writes an incompressible file, renames it and forks its workspace.
func TestMeasureCheckpoint(t *testing.T) {
	d, peer := devtest.New(t), filepath.Join(t.TempDir(), "peer")
	c, token := d.Agent("parent")
	c.Sh(t, "true")
	host := hostSeconds(t, writeCheckpoint(`"$0"`)+`; sync -f "$0"`, peer)
	hostSeconds(t, `rm "$0"; sync`, peer)
	write, e := seconds(t, c, writeCheckpoint("model0"), nil)
	t.Logf("write %d MiB: %.2f s, on the host with sync %.2f s, ratio %.2f (budget 1.25)", *checkpointMiB, write, host, write/host)

	syscall.Sync()
	var renames, idle []float64
	for i := range 9 {
		took, _ := seconds(t, c, fmt.Sprintf("mv model%d model%d", i, i+1), nil)
		renames = append(renames, took)
		took, _ = seconds(t, c, "true", nil)
		idle = append(idle, took)
	}
	first := renames[0]
	slices.Sort(renames)
	slices.Sort(idle)
	t.Logf("mv: p50 %.1f ms (the first %.1f ms), true %.1f ms, ratio %.2f (budget 3)", 1000*renames[4], 1000*first, 1000*idle[4], renames[4]/idle[4])

	tree, err := filepath.Glob(filepath.Join(d.Dir, "data", "*", "workspaces", e.Workspace, "tree"))
	if err != nil || len(tree) != 1 {
		t.Fatal(tree, err)
	}
	host = hostSeconds(t, `cp -a "$0" "$1"; sync -f "$1"`, tree[0], peer)
	hostSeconds(t, `rm -r "$0"; sync`, peer)
	call, ready := timeFork(t, d, token)
	t.Logf("fork: the call %.2f s, to the first command's result %.2f s, cp -a and sync %.2f s, ratio %.2f (budget 1)", call, ready, host, ready/host)
}

func timeFork(t *testing.T, d *devtest.Dev, token string) (call, ready float64) {
	start := time.Now()
	res, err := rpc.NewForkServiceClient(d.Connection(token)).ForkAgent(t.Context(), connect.NewRequest(&skerryv1.ForkAgentRequest{Name: "child"}))
	if err != nil {
		t.Fatal(err)
	}
	call = time.Since(start).Seconds()
	seconds(t, d.Client(res.Msg.Secret), fmt.Sprintf("test $(stat -c %%s model9) = %d", *checkpointMiB<<20), nil)
	return call, time.Since(start).Seconds()
}

// TestMeasureCheckpointSpace compares the disk use of a checkpoint in the workspace and in a scratch directory, on XFS.
func TestMeasureCheckpointSpace(t *testing.T) {
	image, d := filepath.Join(t.TempDir(), "image"), &devtest.Dev{T: t, Dir: t.TempDir()}
	hostSeconds(t, `truncate -s 1T "$0"; mkfs.xfs -q -l size=64m "$0"; mount -o loop "$0" "$1"`, image, d.Dir)
	t.Cleanup(func() {
		d.Kill()
		if err := syscall.Unmount(d.Dir, syscall.MNT_DETACH); err != nil {
			t.Error(os.NewSyscallError("umount", err))
		}
	})
	d.Start()
	c, _ := d.Agent("ann")
	home := &skerryv1.RunOptions{PersistentHome: new(true)}
	seconds(t, c, "mkdir ~/scratch; ln -s ~/scratch scratch", home)
	free := func() float64 {
		syscall.Sync()
		var fs syscall.Statfs_t
		if err := syscall.Statfs(d.Dir, &fs); err != nil {
			t.Fatal(err)
		}
		return float64(fs.Bfree) * float64(fs.Bsize) / (1 << 20)
	}
	for _, path := range []string{"scratch/model", "model"} {
		before := free()
		seconds(t, c, writeCheckpoint(path), home)
		used := before - free()
		t.Logf("%d MiB in %s on XFS: %.0f MiB of disk, ratio %.2f (budget: 1 in scratch)", *checkpointMiB, path, used, used/float64(*checkpointMiB))
	}
}
