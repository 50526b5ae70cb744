//go:build bench

package instances

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

const imageBenchUID = 54390

// addOrdinaryUser changes /etc in the test's mount namespace only.
func (b imageBench) addOrdinaryUser() {
	own, err := os.Readlink("/proc/self/ns/mnt")
	b.check(err)
	parent, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/mnt", os.Getppid()))
	b.check(err)
	if own == parent {
		b.t.Fatal("needs its own mount namespace; run it with deploy/scripts/isolate.sh")
	}
	b.asRoot(`cd "$0"; umask 022; echo ordinary:1173741824:65536 >ids; echo "ordinary:x:$1:$1::/:/bin/sh" | cat /etc/passwd - >passwd
		mount --bind ids /etc/subuid; mount --bind ids /etc/subgid; mount --bind passwd /etc/passwd`, b.t.TempDir(), fmt.Sprint(imageBenchUID))
}

func (b imageBench) asRoot(script string, args ...string) {
	b.t.Helper()
	_, err := commandOutput(exec.Command("sh", append([]string{"-ec", "PATH=$PATH:/usr/sbin; " + script}, args...)...))
	b.check(err)
}

func commandOutput(cmd *exec.Cmd) (string, error) {
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

func (b imageBench) hasReflinks() bool {
	var stat unix.Statfs_t
	b.check(unix.Statfs(*imageWorkDir, &stat))
	return *imageFS == "xfs" || *imageFS == "none" && (stat.Type == unix.XFS_SUPER_MAGIC || stat.Type == unix.BTRFS_SUPER_MAGIC)
}

// benchVolume is an empty directory of the benchmark's user. It is normally a new file system:
// deleting a million files takes long, and ext4 creates files slowly afterwards.
type benchVolume struct {
	imageBench
	dir string
}

func (b imageBench) newVolume() benchVolume {
	dir, err := os.MkdirTemp(*imageWorkDir, "skerry-") // Podman needs a short path
	b.check(err)
	b.t.Cleanup(func() { b.asRoot(`! mountpoint -q "$0" || umount --lazy "$0"; rm -rf --one-file-system "$0"`, dir) })
	// The kernel frees the loop device and the file with the mount.
	const loop = `truncate -s "$1" "$0/disk"; device=$(losetup --find --show --direct-io=on "$0/disk"); rm "$0/disk"; trap 'losetup --detach $device' EXIT; `
	b.asRoot(map[string]string{
		"ext4": loop + `mkfs.ext4 -q -m 0 -i 8192 -E lazy_itable_init=1 $device; mount -o noinit_itable $device "$0"`,
		"xfs":  loop + `mkfs.xfs -q $device; mount $device "$0"`,
		"none": `mount --bind "$0" "$0"; chmod 755 "$0"`,
	}[*imageFS], dir, *imageFSSize)
	b.check(os.Chown(dir, b.uid, b.uid))
	return benchVolume{b, dir}
}

func (v benchVolume) path(name string) string { return filepath.Join(v.dir, name) }

func (v benchVolume) write(name, text string) string {
	v.check(os.WriteFile(v.path(name), []byte(text), 0o600))
	v.check(os.Chown(v.path(name), v.uid, v.uid))
	return v.path(name)
}

// command runs as the benchmark's user.
func (v benchVolume) command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = v.dir, []string{"HOME=" + v.dir, "TMPDIR=" + v.dir, "PATH=/usr/local/bin:/usr/sbin:/usr/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uint32(v.uid), Gid: uint32(v.uid)}}
	return cmd
}

// diskUse has the bytes of a directory by the first two parts of their paths.
type diskUse map[string]int64

// below returns MiB.
func (d diskUse) below(prefix string) (sum float64) {
	for name, bytes := range d {
		if strings.HasPrefix(name, prefix) {
			sum += mebibytes(bytes)
		}
	}
	return sum
}

func (d diskUse) String() (text string) {
	for _, name := range slices.Sorted(maps.Keys(d)) {
		if d[name] >= 1<<20 {
			text += fmt.Sprintf(" %s %d;", name, d[name]>>20)
		}
	}
	return text
}

// diskUse counts blocks, and inodes at their default size. Hard links and reflinked files count once.
func (v benchVolume) diskUse(name string) diskUse {
	syscall.Sync()
	reflinks, inodeSize := v.hasReflinks(), int64(256)
	if reflinks {
		inodeSize = 512
	}
	use, inodes, extents := diskUse{}, map[uint64]bool{}, map[uint64]bool{}
	v.check(filepath.Walk(v.path(name), func(file string, info fs.FileInfo, err error) error {
		if os.IsNotExist(err) { // a deleted instance
			return nil
		}
		if err != nil {
			return err
		}
		stat := info.Sys().(*syscall.Stat_t)
		if inodes[stat.Ino] {
			return nil
		}
		inodes[stat.Ino] = true
		bytes := inodeSize + stat.Blocks*512
		if reflinks && info.Mode().IsRegular() && stat.Blocks > 0 {
			at := v.firstExtent(file)
			if at != 0 && extents[at] {
				bytes = inodeSize
			}
			extents[at] = true
		}
		parts := strings.SplitN(strings.TrimPrefix(file+"/", v.path(name)+"/"), "/", 3)
		use[filepath.Join(parts[:min(2, len(parts))]...)] += bytes
		return nil
	}))
	return use
}

// firstExtent returns where a file's data starts on the device, or 0. See linux/fiemap.h.
func (v benchVolume) firstExtent(name string) uint64 {
	const ioctlFiemap = 0xC020660B
	file, err := os.Open(name)
	v.check(err)
	defer file.Close()
	request := struct {
		_, length      uint64
		_, _, count, _ uint32
		_, physical    uint64
		_              [40]byte
	}{length: ^uint64(0), count: 1}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, file.Fd(), ioctlFiemap, uintptr(unsafe.Pointer(&request))); errno != 0 {
		v.t.Fatalf("FIEMAP %s: %v", name, errno)
	}
	return request.physical
}
