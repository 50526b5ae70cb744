package sudo

import (
	"fmt"
	"os"
	"slices"

	"skerry.internal/internal/linux/passwd"
	"skerry.internal/internal/linux/userns"
)

// Owner is a user of the host whose mounted files belong to the sandbox's root. A file has one owner,
// so a command with that user's uid is root too, in a nested user namespace that exchanges the two numbers.
type Owner struct {
	UID, GID uint32
	// Writable has each mount's path in the sandbox.
	Writable map[string]bool
}

// InImage reports whether the image has a user with the same uid. o may be nil.
func (o *Owner) InImage() bool {
	if o == nil {
		return false
	}
	entry, _, _ := passwd.FindEntry(passwd.ReadText("/etc/passwd"), fmt.Sprint(o.UID))
	return entry != nil
}

// IsCaller reports whether the process is in that namespace. o may be nil.
func (o *Owner) IsCaller() bool {
	text, _ := os.ReadFile("/proc/self/uid_map") // without it, the caller is an ordinary user
	return o != nil && os.Getuid() == int(o.UID) && slices.Contains(userns.ParseMap(string(text)), userns.Range{Inside: int(o.UID), Count: 1})
}
