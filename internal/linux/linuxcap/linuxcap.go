// Package linuxcap names Linux's capabilities, on any system.
package linuxcap

import (
	"slices"
	"strings"
)

// names are in the order of linux/capability.h.
var names = strings.Fields(`CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE
	NET_BIND_SERVICE NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE
	SYS_PACCT SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE
	AUDIT_CONTROL SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE`)

// Normalize returns a name in upper case, without the prefix CAP_.
func Normalize(name string) string { return strings.TrimPrefix(strings.ToUpper(name), "CAP_") }

// Number returns -1 for an unknown name.
func Number(name string) int { return slices.Index(names, Normalize(name)) }
