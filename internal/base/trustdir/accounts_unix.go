//go:build unix

package trustdir

import (
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
)

// The fields that passwd and group lines have in common, and their fourth ones.
const (
	nameField    = 0
	idField      = 2
	gidField     = 3
	membersField = 3
)

// records returns the lines of a passwd or group file, as fields.
func records(text []byte) (all [][]string) {
	for line := range strings.Lines(string(text)) {
		if fields := strings.Split(strings.TrimSpace(line), ":"); len(fields) > gidField {
			all = append(all, fields)
		}
	}
	return all
}

func localRecords(database string) [][]string {
	text, _ := os.ReadFile("/etc/" + database) // getent may know more
	return records(text)
}

// lookUp returns nil for an unknown id. A static program reaches a directory service only through getent.
func lookUp(database string, id int) []string {
	key := strconv.Itoa(id)
	for _, fields := range localRecords(database) {
		if fields[idField] == key {
			return fields
		}
	}
	text, _ := exec.Command("getent", database, key).Output() // it fails for an unknown id
	if found := records(text); len(found) > 0 {
		return found[0]
	}
	return nil
}

func userName(uid int) string {
	if user := lookUp("passwd", uid); user != nil {
		return "user " + user[nameField]
	}
	return "user " + strconv.Itoa(uid)
}

// privateGroup reports whether a group is the private group of one of the users.
func privateGroup(gid int, users []int) (name string, private bool) {
	group := lookUp("group", gid)
	if group == nil {
		return strconv.Itoa(gid), false
	}
	// Some systems give root's group to system accounts as their primary one.
	var neighbours [][]string
	if gid != 0 {
		neighbours = localRecords("passwd")
	}
	return group[nameField], slices.ContainsFunc(users, func(uid int) bool { return isPrivate(group, lookUp("passwd", uid), neighbours) })
}

// isPrivate holds for a user's primary group, if it has the user's name and no other known member.
func isPrivate(group, user []string, neighbours [][]string) bool {
	if user == nil || user[nameField] != group[nameField] || user[gidField] != group[idField] {
		return false
	}
	if members := group[membersField]; members != "" && members != user[nameField] {
		return false
	}
	return !slices.ContainsFunc(neighbours, func(other []string) bool {
		return other[gidField] == group[idField] && other[idField] != user[idField]
	})
}

// isUnmapped reports whether uid stands for an owner outside the caller's user namespace.
// The host's root looks like that in a rootless container, so it may own the directories on the way.
func isUnmapped(uid int) bool {
	overflow, err := os.ReadFile("/proc/sys/kernel/overflowuid")
	if err != nil || strings.TrimSpace(string(overflow)) != strconv.Itoa(uid) {
		return false
	}
	mapping, err := os.ReadFile("/proc/self/uid_map")
	return err == nil && !strings.Contains(string(mapping), "4294967295")
}
