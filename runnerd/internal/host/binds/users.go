package binds

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/base/atomicfile"
	"skerry.internal/internal/linux/userns"
	"skerry.internal/sandbox"
)

const (
	maxUsers = 16384
	// IDCount is the number of ids that a root daemon needs for all users.
	IDCount = maxUsers * userns.Size
	// maxGroups keeps a namespace's map within the kernel's limit of one page.
	maxGroups = 150
	// keepAccounts is how long a change of a user's groups can go unnoticed.
	keepAccounts = time.Minute
	noGroup      = 65534
)

// user is the Unix user of a listener.
type user struct {
	sandbox.BindUser
	home string
}

// setGroup takes the listener's primary group, if the daemon can.
func (u *user) setGroup(gid int) {
	if isRoot() {
		u.GID = gid
	}
	u.Groups = slices.DeleteFunc(slices.Clone(u.Groups), func(g int) bool { return g == u.GID || g == 0 })
	u.Groups = u.Groups[:min(len(u.Groups), maxGroups)]
}

// do runs work on a thread that has the user's access to files.
func (u *user) do(work func() error) error {
	if u.UID == os.Getuid() {
		return work()
	}
	groups, err := unix.Getgroups()
	if err != nil {
		return err
	}
	runtime.LockOSThread()
	if err = setAccess(u.UID, u.GID, u.Groups); err == nil {
		err = work()
	}
	if failed := setAccess(os.Getuid(), os.Getgid(), groups); failed != nil {
		return failed // the thread ends with the goroutine
	}
	runtime.UnlockOSThread()
	return err
}

func setAccess(uid, gid int, groups []int) error {
	if err := unix.Setgroups(groups); err != nil {
		return err
	}
	_ = unix.Setfsgid(gid) // these calls report no failure, but return the earlier id
	_ = unix.Setfsuid(uid)
	haveGID, _ := unix.SetfsgidRetGid(gid)
	haveUID, _ := unix.SetfsuidRetUid(uid)
	if haveUID != uid || haveGID != gid {
		return unix.EPERM
	}
	return nil
}

// users has what a root daemon knows of the host's users.
type users struct {
	// file is a JSON list of uids. A user's position there selects its range of ids.
	file string

	mu       sync.Mutex
	accounts map[int]user
	expires  time.Time
}

func (all *users) find(ctx context.Context, uid int) (u user, err error) {
	if uid == os.Getuid() {
		u = user{sandbox.BindUser{UID: uid, GID: os.Getgid()}, os.Getenv("HOME")}
		if !isRoot() {
			u.Groups, err = os.Getgroups()
		}
		return u, err
	}
	all.mu.Lock()
	if time.Now().After(all.expires) {
		all.accounts, all.expires = map[int]user{}, time.Now().Add(keepAccounts)
	}
	u, known := all.accounts[uid]
	all.mu.Unlock()
	if known {
		return u, nil
	}
	if u, err = lookUp(ctx, uid); err != nil {
		return u, fmt.Errorf("look up user %d: %w", uid, err)
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	all.accounts[uid] = u
	return u, nil
}

// lookUp runs the host's programs, which know LDAP's accounts. A user needs no account.
func lookUp(ctx context.Context, uid int) (user, error) {
	const notFound = 2
	u := user{BindUser: sandbox.BindUser{UID: uid, GID: noGroup}}
	out, err := exec.CommandContext(ctx, "getent", "passwd", strconv.Itoa(uid)).Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() == notFound {
		return u, nil
	}
	entry := strings.Split(string(out), ":")
	if err != nil || len(entry) < 6 {
		return u, err
	}
	u.home = entry[5]
	out, err = exec.CommandContext(ctx, "id", "-G", "--", entry[0]).Output()
	for field := range strings.FieldsSeq(string(out)) {
		if gid, err := strconv.Atoi(field); err == nil {
			u.Groups = append(u.Groups, gid)
		}
	}
	return u, err
}

// firstID returns the start of a user's range, which no other user ever gets.
func (all *users) firstID(uid, base int) (int, error) {
	all.mu.Lock()
	defer all.mu.Unlock()
	var uids []int
	data, err := os.ReadFile(all.file)
	if err == nil {
		err = json.Unmarshal(data, &uids)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return 0, err
	}
	index := slices.Index(uids, uid)
	switch {
	case base == 0 || index < 0 && len(uids) >= maxUsers:
		return 0, unsupported(grantField, "ask its operator to check binds.first_id", "the runner has no free ids for bind mounts")
	case index >= 0:
		return base + index*userns.Size, nil
	}
	if data, err = json.Marshal(append(uids, uid)); err != nil {
		return 0, err
	}
	return base + len(uids)*userns.Size, atomicfile.Write(all.file, data, 0o600)
}
