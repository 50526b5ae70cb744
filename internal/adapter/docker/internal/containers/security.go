package containers

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/internal/base/lazyre"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// hostLabels matches the security options that only lift the host's SELinux or AppArmor rules.
var hostLabels = lazyre.New(`^(label[=:].*|disable|apparmor[=:]unconfined)$`)

const noNewPrivileges = "no-new-privileges"

// splitSecurityOption returns the value "true" for a bare name.
func splitSecurityOption(option string) (name, value string) {
	for _, separator := range []string{"=", ":"} {
		if name, value, found := strings.Cut(option, separator); found {
			return name, value
		}
	}
	return option, "true"
}

// checkSecurityOptions names each one that has no effect.
func (d *draft) checkSecurityOptions() error {
	for _, option := range d.HostConfig.SecurityOpt {
		switch name, value := splitSecurityOption(option); {
		case name == noNewPrivileges:
			if _, err := strconv.ParseBool(value); err != nil {
				return invalid("SecurityOpt: invalid --security-opt %.64q; use %s, with =true or =false", option, noNewPrivileges)
			}
		case hostLabels.MatchString(option):
			d.logOnly("Skerry does not apply the option SecurityOpt %.100q", option)
		case name == "seccomp" && value != "unconfined": // the value is a whole profile
			d.warn("Skerry does not apply the option SecurityOpt \"seccomp=PROFILE\"; the container has Skerry's own seccomp filter")
		default:
			d.warn("Skerry does not apply the option SecurityOpt %.100q", option)
		}
	}
	return nil
}

// hasNoNewPrivileges lets the last such option decide.
func hasNoNewPrivileges(options []string) (set bool) {
	for _, option := range options {
		if name, value := splitSecurityOption(option); name == noNewPrivileges {
			set, _ = strconv.ParseBool(value)
		}
	}
	return set
}

// restrictionFlags has Docker's names for the keys of Instance.Unenforced.
var restrictionFlags = map[string]string{"memory": "--memory", "cpus": "--cpus", "maxProcesses": "--pids-limit", "noNewPrivileges": "--security-opt " + noNewPrivileges}

// warnUnenforced logs the restrictions that a container's runner cannot enforce. That runner is unknown at its creation.
func (t *Table) warnUnenforced(in *skerryv1.Instance) {
	for _, field := range slices.Sorted(maps.Keys(in.Unenforced)) {
		flag, known := restrictionFlags[field]
		if !known {
			flag = field
		}
		t.cfg.Warn(flag + " is not fully enforced: " + in.Unenforced[field])
	}
}
