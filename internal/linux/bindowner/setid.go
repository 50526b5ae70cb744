package bindowner

import (
	"slices"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/sudo"
)

// forGroups gives the owner's group to a thread that asks for its number.
func (s *server) forGroups(q request) replacement {
	gids, count := q.view.gids, uint32(q.args[0])
	if gids.actual == gids.named || count == 0 || count >= maxGroups {
		return nil
	}
	return func(t *thread) (uint64, unix.Errno) {
		groups, err := t.load(q.args[1], int(count))
		if err != nil || !slices.Contains(groups, gids.named) {
			return t.call(uint64(q.number), q.args[:2]...)
		}
		if !gids.hasNamed() {
			groups = slices.DeleteFunc(groups, func(gid uint32) bool { return gid == gids.named })
		}
		if !slices.Contains(groups, gids.actual) {
			groups = append(groups, gids.actual)
		}
		return t.call(uint64(q.number), uint64(len(groups)), t.store(groups...))
	}
}

// idChange is a call that sets either users or groups.
type idChange struct {
	request
	ids    idView
	before credentials
}

func (s *server) forIDChange(q request) replacement {
	c := idChange{request: q, ids: q.view.uids}
	var err error
	if c.before, err = readCredentials(int(q.tid), q.view); err != nil {
		return nil
	}
	held := s.tracer.followed[int(q.tid)].taken
	capability, realID, hasTaken := unix.CAP_SETUID, c.before.uids[0], held.uid
	if q.isGroup(0) {
		c.ids, capability, realID, hasTaken = q.view.gids, unix.CAP_SETGID, c.before.gids[0], held.gid
	}
	privileged := c.before.effective&(1<<capability) != 0
	switch {
	case c.ids.actual == c.ids.named:
		return nil
	case hasTaken && !privileged && c.namesOnlyOwner(): // the kernel would reset its id for file access
		return func(*thread) (uint64, unix.Errno) { return 0, 0 }
	case !privileged, realID == c.ids.named && !hasTaken: // a namesake gains nothing from a set-id program
		return nil
	case q.kind == setFileUser || q.kind == setFileGroup:
		return func(t *thread) (uint64, unix.Errno) { return t.call(uint64(q.number), uint64(c.ids.actual)) }
	case q.kind == setGroup:
		return func(t *thread) (uint64, unix.Errno) { return 0, s.takeGroup(t, c) }
	}
	return func(t *thread) (uint64, unix.Errno) { return 0, s.takeUser(t, c) }
}

func (c idChange) namesOnlyOwner() bool {
	return !slices.ContainsFunc(c.args[:c.count], func(id uint64) bool { return uint32(id) != c.ids.named && uint32(id) != noID })
}

// setsFirst reports whether the call gives the owner's number to the first n of the real, effective and saved id.
func (c idChange) setsFirst(n int) bool {
	return !slices.ContainsFunc(c.args[:min(n, c.count)], func(id uint64) bool { return uint32(id) != c.ids.named })
}

// setsEffective reports whether it gives that number to the effective id.
func (c idChange) setsEffective() bool { return uint32(c.args[min(1, c.count-1)]) == c.ids.named }

// make makes the call with the interim id.
func (c idChange) make(t *thread) unix.Errno {
	args := slices.Clone(c.args[:c.count])
	for i, id := range args {
		if uint32(id) == c.ids.named {
			args[i] = uint64(c.ids.interim())
		}
	}
	_, errno := t.call(uint64(c.number), args...)
	return errno
}

func (s *server) takeGroup(t *thread, c idChange) unix.Errno {
	if errno := c.make(t); errno != 0 || !c.setsEffective() {
		return errno
	}
	_ = t.do(t.numbers().setfsgid, uint64(c.ids.actual)) // it reports no failure
	t.taken.gid = t.taken.gid || c.setsFirst(2)
	if c.setsFirst(3) && c.before.threads == 1 {
		_ = s.move(t, c.view, c.before.capabilities) // otherwise it stays followed
	}
	return 0
}

func (s *server) takeUser(t *thread, c idChange) unix.Errno {
	if t.taken.gid && c.setsFirst(2) {
		c.joinInterimGroup(t)
	}
	bits, _ := t.prctl(unix.PR_GET_SECUREBITS)
	if bits&keepCapabilities == 0 {
		_, _ = t.prctl(unix.PR_SET_KEEPCAPS, 1) // without it, the thread keeps the interim id until it moves
	}
	errno := c.make(t)
	if bits&keepCapabilities == 0 {
		_, _ = t.prctl(unix.PR_SET_KEEPCAPS, 0)
	}
	if errno != 0 || !c.setsEffective() {
		return errno
	}
	t.taken.uid = t.taken.uid || c.setsFirst(2)
	if !t.taken.uid && !c.ids.hasNamed() { // its uid is still 0, so the kernel would not return its capabilities
		return 0
	}
	left := c.capabilitiesLeft(bits)
	if c.setsFirst(3) && c.before.threads == 1 && s.move(t, c.view, left) == nil {
		return 0
	}
	if t.taken.uid { // for unshareAs, after the exec
		left.permitted |= 1 << unix.CAP_SETUID
		left.inheritable |= 1 << unix.CAP_SETUID
	}
	if s.owner.InImage() {
		home := sudo.HomeCapabilities & c.before.permitted
		left.permitted |= home
		left.effective |= home
	}
	if t.setCapabilities(c.before.capabilities) == nil {
		_ = t.do(t.numbers().setfsuid, uint64(c.ids.actual)) // it reports no failure
	}
	if t.setCapabilities(left) != nil { // it must not continue with root's
		_ = unix.Kill(t.tid, unix.SIGKILL)
	}
	if t.taken.uid {
		_, _ = t.prctl(unix.PR_CAP_AMBIENT, unix.PR_CAP_AMBIENT_RAISE, unix.CAP_SETUID) // without it, the thread keeps the interim id
	}
	return 0
}

// joinInterimGroup keeps the ambient capabilities through the next exec. Newer kernels clear them if the effective
// gid is neither the one for file access nor a supplementary one. A group without a number cannot be set again.
func (c idChange) joinInterimGroup(t *thread) {
	gids := c.view.gids
	if !gids.hasNamed() || slices.Contains(c.before.groups, gids.named) {
		return
	}
	groups := slices.DeleteFunc(slices.Clone(c.before.groups), func(gid uint32) bool { return gid == overflowID || gid == noID })
	_ = t.setGroups(append(groups, gids.named)) // without it, the thread keeps the interim id
}

// capabilitiesLeft returns what the kernel leaves to root when it takes another effective uid.
func (c idChange) capabilitiesLeft(secureBits uint64) capabilities {
	left := c.before.capabilities
	if secureBits&noSetuidFixup != 0 {
		return left
	}
	left.effective = 0
	if c.setsFirst(3) {
		left.ambient = 0
		if secureBits&keepCapabilities == 0 {
			left.permitted = 0
		}
	}
	return left
}

// afterExec moves a thread that still has the ids that it took.
func (s *server) afterExec(t *thread) {
	v, err := s.views.of(t.tid, s.owner)
	if err != nil {
		return
	}
	c, err := readCredentials(t.tid, v)
	if err != nil {
		return
	}
	hasUID, left := t.taken.uid && v.uids.isInterim(c.uids), c.capabilities
	if t.taken.uid {
		left.inheritable &^= 1 << unix.CAP_SETUID
		left.ambient &^= 1 << unix.CAP_SETUID
	}
	if hasUID {
		left.permitted, left.effective = left.ambient, left.ambient
	}
	err = s.move(t, v, left)
	if err == nil && hasUID {
		return
	}
	staysRoot := hasUID && !v.uids.hasNamed()
	if staysRoot || t.setCapabilities(left) != nil {
		_ = unix.Kill(t.tid, unix.SIGKILL)
	}
}
