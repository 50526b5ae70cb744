package visit

import (
	"cmp"
	"fmt"
	"strings"
)

// InheritedPrefix precedes what commands inherit from the daemon's process, in the keys of SettingsReport.content.
// The rest of a key is the name of systemd's setting, and its value is plain text in systemd's notation.
const InheritedPrefix = "daemon."

// inheritedNames has the common name of each setting, and the shell's command for it.
var inheritedNames = map[string]struct{ what, command string }{
	"UMask":         {"umask", "umask"},
	"Personality":   {"personality", "setarch"},
	"LimitAS":       {"limit of address space", "ulimit -v"},
	"LimitCPU":      {"limit of CPU time", "ulimit -t"},
	"LimitDATA":     {"data size limit", "ulimit -d"},
	"LimitMEMLOCK":  {"limit of locked memory", "ulimit -Hl"},
	"LimitMSGQUEUE": {"limit of message queues", "ulimit -q"},
	"LimitNICE":     {"limit of scheduling priority", "ulimit -e"},
	"LimitRTPRIO":   {"limit of real-time priority", "ulimit -r"},
	"LimitRTTIME":   {"limit of real-time CPU time", "prlimit --rttime"},
	"LimitSTACK":    {"stack size limit", "ulimit -s"},
}

// otherInherited describes the first of the unequal keys that commands inherit, and names the settings for all of them.
// It returns "" if there is none.
func otherInherited(unequal []string, home string, atHome, there map[string]string) string {
	var first string
	var settings []string
	for _, key := range unequal {
		setting, inherited := strings.CutPrefix(key, InheritedPrefix)
		name, known := inheritedNames[setting]
		if !inherited || !known {
			continue
		}
		if first == "" {
			first = fmt.Sprintf("the %s of its daemon is %.48s, but %.48s on %s", name.what, cmp.Or(there[key], "unknown"), cmp.Or(atHome[key], "unknown"), home)
		}
		settings = append(settings, fmt.Sprintf("%s= (%s)", setting, name.command))
	}
	if first == "" {
		return ""
	}
	return first + "; an admin can restart both daemons with the same " + strings.Join(settings, ", ") + " in their systemd units or shells"
}
