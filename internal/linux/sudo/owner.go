package sudo

import (
	"fmt"
	"maps"
	"os"
	"slices"

	"golang.org/x/sys/unix"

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

// The ambient capabilities of the owner's commands, if the image has a user with the same uid.
const (
	// HomeCapabilities let the owner use what that user owns, which appears as root's.
	HomeCapabilities = 1<<unix.CAP_DAC_OVERRIDE | 1<<unix.CAP_FOWNER
	// SudoCapabilities let Skerry's sudo exchange the two numbers again.
	SudoCapabilities = 1<<unix.CAP_SETUID | 1<<unix.CAP_SETGID | 1<<unix.CAP_SETFCAP
)

// InImage reports whether the image has a user with the same uid. o may be nil.
func (o *Owner) InImage() bool {
	if o == nil {
		return false
	}
	entry, _, _ := passwd.FindEntry(passwd.ReadText("/etc/passwd"), fmt.Sprint(o.UID))
	return entry != nil
}

// HasNamesake reports whether that user stays separate from root, because it can use the mounts as any user can.
func (o *Owner) HasNamesake() bool {
	for name, writable := range o.Writable {
		needed := os.FileMode(0o004)
		if writable {
			needed = 0o006
		}
		if info, err := os.Stat(name); err != nil || info.Mode()&needed != needed {
			return false
		}
	}
	return o.UID < userns.Size && o.InImage()
}

// HasWritable reports whether the sandbox can write to any mount.
func (o *Owner) HasWritable() bool {
	return slices.Contains(slices.Collect(maps.Values(o.Writable)), true)
}

// IsCaller reports whether the process is in that namespace, where root's files appear as its own. o may be nil.
func (o *Owner) IsCaller() bool {
	var program unix.Stat_t
	return o != nil && os.Getuid() == int(o.UID) && unix.Stat(Program, &program) == nil && program.Uid == o.UID
}
