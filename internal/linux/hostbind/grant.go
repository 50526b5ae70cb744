package hostbind

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"
)

const maxGrantBytes = 4 << 20

// memberBits prove that a file's owner is in its group. The kernel removes the set-gid bit from a file
// that the group can execute if a non-member creates, changes or writes it. Without the execute bit,
// a non-member can create such a file in a set-gid directory.
const memberBits = os.ModeSetgid | 0o010

// Group is the primary group of the process that wrote a grant.
type Group struct {
	// ID is -1 if the grant names none.
	ID int
	// Proven is false for the grant of an earlier release, whose mode proves nothing.
	Proven bool
}

// Grant allows the mounts of one instance, which its agent starts with an idempotency key.
type Grant struct {
	Agent, Key string
	// Sources are by the path that a mount names.
	Sources map[string]Source
	Private Private
}

// Source is a directory or file, as the user's host sees it.
type Source struct {
	Identity
	Writable bool
}

// Name identifies a grant's file.
type Name struct {
	UID int
	// ID has lower-case hexadecimal digits.
	ID string
}

func (n Name) String() string { return fmt.Sprint(n.UID, "-", n.ID) }

// ParseName is the reverse of String.
func ParseName(text string) (Name, bool) {
	user, id, _ := strings.Cut(text, "-")
	uid, err := strconv.ParseUint(user, 10, 32)
	return Name{int(uid), id}, err == nil && id != "" && len(id) <= 64 && strings.Trim(id, "0123456789abcdef") == ""
}

func (n Name) file() string { return n.ID + ".grant" }

// LocalDir is a user's directory on this host. It ignores TMPDIR, which other processes do not know.
func LocalDir(uid int) string { return fmt.Sprint("/tmp/skerry-user-", uid) }

// Dirs returns where a user's grants are: on the host, and in the home that other hosts may share.
func Dirs(uid int, home string) []string {
	if !filepath.IsAbs(home) {
		return []string{LocalDir(uid)}
	}
	return []string{LocalDir(uid), filepath.Join(home, ".config", "skerry", "binds")}
}

func ownDirs() []string { return Dirs(os.Getuid(), os.Getenv("HOME")) }

// MakeDir creates one of Dirs. It fails if another user has taken the name.
func MakeDir(dir string) error {
	if runtime.GOOS != "linux" {
		return errors.ErrUnsupported
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	_, err := statOwn(dir, os.Getuid())
	return err
}

// OwnDir returns the first of the caller's Dirs that MakeDir accepts, because any user can take the name of LocalDir.
func OwnDir() (string, error) {
	var failures []error
	for _, dir := range ownDirs() {
		err := MakeDir(dir)
		if err == nil {
			return dir, nil
		}
		failures = append(failures, err)
	}
	return "", errors.Join(failures...)
}

// statOwn follows no link, and fails unless only the user can change the file.
func statOwn(name string, uid int) (os.FileInfo, error) {
	info, err := os.Lstat(name)
	if err != nil {
		return nil, err
	}
	if owner, _ := ownerOf(info); owner != uid || info.Mode()&(os.ModeSymlink|0o022) != 0 {
		return nil, fmt.Errorf("another user can change %s: %w", name, os.ErrPermission)
	}
	return info, nil
}

// Write stores the calling user's grant. One of its directories is enough.
func (n Name) Write(g Grant) error {
	data, err := json.Marshal(g)
	if err != nil {
		return err
	}
	var failures []error
	for _, dir := range ownDirs() {
		if err := n.writeTo(dir, data); err != nil {
			failures = append(failures, err)
		}
	}
	if len(failures) < len(ownDirs()) {
		return nil
	}
	return errors.Join(failures...)
}

// writeTo does not sync the file, because each start writes it again.
func (n Name) writeTo(dir string, data []byte) error {
	if err := MakeDir(dir); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, "new")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }()
	_, err = f.Write(data)
	// Only a root daemon needs this proof.
	_ = f.Chown(-1, os.Getgid())
	_ = f.Chmod(0o600 | memberBits)
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), filepath.Join(dir, n.file()))
}

// Remove withdraws the calling user's grant, if it exists. Running instances keep their mounts.
func (n Name) Remove() {
	for _, dir := range ownDirs() {
		_ = os.Remove(filepath.Join(dir, n.file()))
	}
}

// Read returns the grant in one of Dirs.
func (n Name) Read(dir string) (g Grant, group Group, err error) {
	Refresh(dir)
	if _, err := statOwn(dir, n.UID); err != nil {
		return g, group, err
	}
	f, err := os.OpenFile(filepath.Join(dir, n.file()), os.O_RDONLY|syscall.O_NONBLOCK|noFollow, 0)
	if err != nil {
		return g, group, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return g, group, err
	}
	uid, gid := ownerOf(info)
	if uid != n.UID || info.Mode()&(os.ModeType|0o022) != 0 {
		return g, group, os.ErrPermission
	}
	group = Group{ID: gid, Proven: info.Mode()&memberBits == memberBits}
	if info.Mode()&os.ModeSetgid == 0 {
		group.ID = -1
	}
	err = json.NewDecoder(io.LimitReader(f, maxGrantBytes)).Decode(&g)
	return g, group, err
}
