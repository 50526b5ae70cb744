package sandboxinit

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/internal/userns"
)

// account is a user of the sandbox.
type account struct {
	name, home string
	shell      string
	uid, gid   uint32
	groups     []uint32
}

// lookUpUser resolves USER or USER:GROUP as Docker does: a number needs no entry.
// An empty spec is init's own user.
func lookUpUser(spec, passwd, groups string) (account, error) {
	user, group, _ := strings.Cut(spec, ":")
	user = cmp.Or(user, strconv.Itoa(os.Getuid()))
	a := account{name: user, home: "/"}
	if user == "root" || user == "0" {
		a = account{name: "root", home: "/root"}
	}
	entry, id, found := findEntry(passwd, user)
	if !found {
		return a, fmt.Errorf("there is no user %.64q in /etc/passwd; create it with useradd as root, or use a number up to %d", user, userns.Size-1)
	}
	if a.uid = id; len(entry) >= 6 {
		a.name, a.home = entry[0], cmp.Or(entry[5], "/")
		a.gid, _ = parseID(entry[3])
	}
	if len(entry) >= 7 {
		a.shell = entry[6]
	}
	if group != "" {
		if _, a.gid, found = findEntry(groups, group); !found {
			return a, fmt.Errorf("there is no group %.64q in /etc/group; create it with groupadd as root, or use a number up to %d", group, userns.Size-1)
		}
	}
	a.groups = []uint32{a.gid}
	for line := range strings.Lines(groups) {
		fields := strings.Split(strings.TrimSpace(line), ":")
		if group != "" || len(fields) < 4 || !slices.Contains(strings.Split(fields[3], ","), a.name) {
			continue
		}
		if gid, ok := parseID(fields[2]); ok && gid != a.gid && gid < userns.Size {
			a.groups = append(a.groups, gid)
		}
	}
	return a, nil
}

// findEntry returns the fields and the id of a name or number in /etc/passwd or /etc/group.
func findEntry(table, key string) (fields []string, id uint32, found bool) {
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

// parseID accepts the ids of a range, and the one after it, which is the agent's.
func parseID(text string) (uint32, bool) {
	id, err := strconv.ParseUint(text, 10, 32)
	if err != nil || id > userns.Size {
		return 0, false
	}
	return uint32(id), true
}
