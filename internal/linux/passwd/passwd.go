// Package passwd reads the users and groups of a sandbox, from inside it.
package passwd

import (
	"cmp"
	"fmt"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/safelink"
	"skerry.internal/internal/linux/userns"
)

// Account is a user of the sandbox.
type Account struct {
	Name, Home string
	Shell      string
	UID, GID   uint32
	Groups     []uint32
}

// UnknownError reports a user or a group that has no entry.
type UnknownError struct {
	User, Group string
	remedy      string
}

func (e *UnknownError) Error() string {
	if e.User != "" {
		return fmt.Sprintf("there is no user %.64q in /etc/passwd; %s", e.User, e.remedy)
	}
	return fmt.Sprintf("there is no group %.64q in /etc/group; %s", e.Group, e.remedy)
}

// LookUp resolves USER or USER:GROUP as Docker does: a number needs no entry.
// An empty spec is the process's own user.
func LookUp(spec string) (Account, error) {
	return lookUpUser(spec, ReadText("/etc/passwd"), ReadText("/etc/group"))
}

func lookUpUser(spec, passwd, groups string) (Account, error) {
	user, group, _ := strings.Cut(spec, ":")
	user = cmp.Or(user, strconv.Itoa(os.Getuid()))
	a := Account{Name: user, Home: "/"}
	if user == "root" || user == "0" {
		a = Account{Name: "root", Home: "/root"}
	}
	entry, id, found := FindEntry(passwd, user)
	if !found {
		return a, &UnknownError{User: user, remedy: fmt.Sprint("create it with useradd as root, or use a number up to ", highestID())}
	}
	if a.UID = id; len(entry) >= 6 {
		a.Name, a.Home = entry[0], cmp.Or(entry[5], "/")
		a.GID, _ = parseID(entry[3])
	}
	if len(entry) >= 7 {
		a.Shell = entry[6]
	}
	if group != "" {
		if _, a.GID, found = FindEntry(groups, group); !found {
			return a, &UnknownError{Group: group, remedy: fmt.Sprint("create it with groupadd as root, or use a number up to ", highestID())}
		}
	}
	a.Groups = []uint32{a.GID}
	for line := range strings.Lines(groups) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if group != "" || len(fields) < 4 || !slices.Contains(strings.Split(fields[3], ","), a.Name) {
			continue
		}
		if gid, ok := parseID(fields[2]); ok && gid != a.GID && gid != userns.Size {
			a.Groups = append(a.Groups, gid)
		}
	}
	return a, nil
}

// AddGroups adds supplementary groups by name or number. It leaves out a number outside the
// sandbox's range, because none of its files can have that group.
func (a *Account) AddGroups(names []string) error {
	if len(names) == 0 {
		return nil
	}
	groups := ReadText("/etc/group")
	for _, name := range names {
		entry, gid, found := FindEntry(groups, name)
		if _, err := strconv.ParseUint(name, 10, 31); err != nil && !found && entry == nil {
			return &UnknownError{Group: name, remedy: "add the group by its number"}
		}
		if found && gid != userns.Size && !slices.Contains(a.Groups, gid) {
			a.Groups = append(a.Groups, gid)
		}
	}
	return nil
}

// FindEntry returns the fields and the id of a name or number in /etc/passwd or /etc/group.
func FindEntry(table, key string) (fields []string, id uint32, found bool) {
	for line := range strings.Lines(table) {
		if !strings.Contains(line, key) {
			continue
		}
		fields = strings.Split(strings.TrimSpace(line), ":")
		if len(fields) >= 3 && (fields[0] == key || fields[2] == key) {
			id, found = parseID(fields[2])
			return fields, id, found
		}
	}
	id, found = parseID(key)
	return nil, id, found || key == "root"
}

// highestID is that of the sandbox's range. With one id, any number can stand for it.
// It is not cached, so that a failed read has no lasting effect.
var highestID = func() (highest uint64) {
	text, _ := os.ReadFile("/proc/self/uid_map")
	for _, r := range userns.ParseMap(string(text)) {
		if r.Count > 1 {
			highest = max(highest, uint64(r.Inside+r.Count-1))
		}
	}
	return cmp.Or(highest, math.MaxInt32)
}

// FurtherIDsFile lists numbers that a sandbox's commands can have although they may be above its range.
const FurtherIDsFile = "/.skerry/ids"

// parseID accepts those, the ids of the range, and userns.Size, which is the agent's.
func parseID(text string) (uint32, bool) {
	id, err := strconv.ParseUint(text, 10, 32)
	if err != nil || id > userns.Size && id > highestID() && !slices.Contains(strings.Fields(ReadText(FurtherIDsFile)), text) {
		return 0, false
	}
	return uint32(id), true
}

// Names returns the name of each id in the text of /etc/passwd or /etc/group.
func Names(table string) map[uint32]string {
	names := map[uint32]string{}
	for line := range strings.Lines(table) {
		if fields := strings.Split(strings.TrimSpace(line), ":"); len(fields) > 2 {
			if id, ok := parseID(fields[2]); ok && names[id] == "" {
				names[id] = fields[0][:min(len(fields[0]), 256)]
			}
		}
	}
	return names
}

// MaxText limits a file of the sandbox that is read whole.
const MaxText = 4 << 20

// ReadText returns "" for anything but a regular file that package safelink opens.
func ReadText(name string) string {
	fd, err := safelink.Open(name)
	if err != nil {
		return ""
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if unix.Fstat(fd, &st) != nil || st.Mode&unix.S_IFMT != unix.S_IFREG {
		return ""
	}
	b := make([]byte, min(st.Size, MaxText))
	done := 0
	for done < len(b) { // without the runtime's poller
		n, err := unix.Read(fd, b[done:])
		if n <= 0 && err != unix.EINTR {
			break
		}
		done += max(n, 0)
	}
	return string(b[:done])
}
