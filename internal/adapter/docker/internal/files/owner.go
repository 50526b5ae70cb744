package files

import (
	"context"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/linux/bindcopy"
)

// clientOwner owns a new copy, as in Docker. Root stands in for an id that an instance lacks.
func clientOwner() bindcopy.Owner {
	inRange := func(id int) int {
		if id < 0 || id >= 1<<16 {
			return 0
		}
		return id
	}
	return bindcopy.Owner{UID: inRange(os.Getuid()), GID: inRange(os.Getgid())}
}

// Give lets a container's user, f.User, own its copies, unless another container needs them. Its sandbox must run.
func (s *Store) Give(ctx context.Context, container string, f instanceio.Files) error {
	u := s.user(container)
	if u.InLayer || !u.Active || f.User == "" {
		return nil
	}
	owner, err := lookUpOwner(ctx, f)
	if err != nil || owner.UID == 0 {
		return err
	}
	views := s.lock(allMounts, u)
	defer views.unlock()
	for _, v := range views {
		v.mounts = slices.DeleteFunc(v.mounts, func(m mount) bool { return s.isTaken(m, container, owner.UID) })
		if err := v.give(ctx, owner); err != nil {
			return err
		}
	}
	u.UID = owner.UID
	return s.saveUser(u)
}

// isTaken reports whether a running container has a better claim. Root can write without owning the files.
func (s *Store) isTaken(m mount, container string, uid int) bool {
	return slices.ContainsFunc(s.allUsers(), func(other user) bool {
		if other.ID == container || other.UID == uid || other.UID == 0 && !m.ReadOnly {
			return false
		}
		return slices.ContainsFunc(other.writable(), m.shares) || m.ReadOnly && other.Active && other.UID != 0 && slices.ContainsFunc(other.Mounts, m.shares)
	})
}

func (v *view) give(ctx context.Context, owner bindcopy.Owner) error {
	if len(v.mounts) == 0 {
		return nil
	}
	now, err := v.list(ctx)
	if err != nil {
		return err
	}
	for name, s := range now { // the new owner changes their stamps
		if r := v.Records[name]; s == r.Container && !s.Recent {
			r.Next = new(r)
			v.set(name, r)
		}
	}
	if !slices.Contains(v.Owners, owner.UID) {
		v.Owners = append(v.Owners, owner.UID)
	}
	err = v.remote.Apply(ctx, func(add bindcopy.Visitor) error {
		for _, top := range topsOf(v.mounts) {
			if err := add(bindcopy.Entry{Name: top, Owner: &owner, TakeFrom: append([]int{0, clientOwner().UID}, v.Owners...)}, nil); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	if _, err := v.list(ctx); err != nil {
		return err
	}
	return views{v}.save()
}

// lookUpOwner returns root for an unknown name, which the main process reports.
func lookUpOwner(ctx context.Context, f instanceio.Files) (owner bindcopy.Owner, err error) {
	name, group, hasGroup := strings.Cut(f.User, ":")
	f.User = rootUser
	owner.UID, owner.GID, err = lookUp(ctx, f, "/etc/passwd", name)
	if err == nil && hasGroup {
		owner.GID, _, err = lookUp(ctx, f, "/etc/group", group)
	}
	return owner, err
}

// lookUp returns the third and fourth fields for a name or a number.
func lookUp(ctx context.Context, f instanceio.Files, file, key string) (id, next int, _ error) {
	id, _ = strconv.Atoi(key)
	table, err := f.Open(ctx, file, false)
	if missing(err) {
		return id, 0, nil
	}
	if err != nil {
		return 0, 0, err
	}
	defer table.Close()
	text, err := io.ReadAll(io.LimitReader(table, 4<<20))
	for line := range strings.Lines(string(text)) {
		if fields := strings.Split(line, ":"); len(fields) > 3 && (fields[0] == key || fields[2] == key) {
			id, _ = strconv.Atoi(fields[2])
			next, _ = strconv.Atoi(fields[3])
			break
		}
	}
	return id, next, err
}
