package bindowner

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"skerry.internal/internal/linux/sudo"
	"skerry.internal/internal/linux/userns"
)

// idView is how a user namespace numbers either users or groups.
type idView struct {
	ranges []userns.Range
	// named is the owner's number on the host. actual is the number that the owner has in the
	// namespace. They are equal where there is nothing to translate.
	named, actual uint32
}

// view is how a thread's user namespace numbers ids.
type view struct{ uids, gids idView }

func newIDView(ranges []userns.Range, named uint32) idView {
	v := idView{ranges: ranges, named: named, actual: named}
	if i := slices.IndexFunc(ranges, func(r userns.Range) bool { return r.Host == 0 }); i >= 0 && named != 0 {
		v.actual = uint32(ranges[i].Inside)
	}
	return v
}

func (v idView) translate(id uint32) uint32 {
	if id == v.named {
		return v.actual
	}
	return id
}

// hasNamed reports whether the owner's number is that of any id. A range has only 65,536.
func (v idView) hasNamed() bool {
	return slices.ContainsFunc(v.ranges, func(r userns.Range) bool { return r.Inside <= int(v.named) && int(v.named) < r.Inside+r.Count })
}

// interim is the id of a thread that has taken the owner's number, until it moves.
func (v idView) interim() uint32 {
	if v.hasNamed() {
		return v.named
	}
	return v.actual
}

// fromSandbox returns the namespace's number for one of the sandbox's.
func (v idView) fromSandbox(id uint32) uint32 {
	for _, r := range v.ranges {
		if r.Host <= int(id) && int(id) < r.Host+r.Count {
			return uint32(r.Inside + int(id) - r.Host)
		}
	}
	return noID
}

// views reads the views of threads. It keeps that of the server's own namespace, which is the sandbox's.
type views struct {
	ownName string
	own     view
}

func namespaceFile(tid int) string { return fmt.Sprintf("/proc/%d/ns/user", tid) }

func (all *views) of(tid int, owner *sudo.Owner) (view, error) {
	if all.ownName == "" {
		uids, gids, err := readMaps("self")
		if err != nil {
			return view{}, err
		}
		all.own = view{newIDView(unmoved(uids), owner.UID), newIDView(unmoved(gids), owner.GID)}
		if all.ownName, err = os.Readlink("/proc/self/ns/user"); err != nil {
			return view{}, err
		}
	}
	if name, err := os.Readlink(namespaceFile(tid)); err != nil || name == all.ownName {
		return all.own, err
	}
	uids, gids, err := readMaps(fmt.Sprint(tid)) // the kernel gives the reader's numbers as the host's
	return view{newIDView(uids, owner.UID), newIDView(gids, owner.GID)}, err
}

func readMaps(process string) (uids, gids []userns.Range, err error) {
	uidMap, err1 := os.ReadFile("/proc/" + process + "/uid_map")
	gidMap, err2 := os.ReadFile("/proc/" + process + "/gid_map")
	return userns.ParseMap(string(uidMap)), userns.ParseMap(string(gidMap)), errors.Join(err1, err2)
}

// unmoved maps each id of a namespace to itself.
func unmoved(ranges []userns.Range) []userns.Range {
	for i := range ranges {
		ranges[i].Host = ranges[i].Inside
	}
	return ranges
}
