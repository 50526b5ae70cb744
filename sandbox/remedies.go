package sandbox

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

const (
	appArmorSysctl = "kernel/apparmor_restrict_unprivileged_userns"
	appArmorRemedy = "have root load the AppArmor profile that runnerd doctor --apparmor prints, or sysctl -w kernel.apparmor_restrict_unprivileged_userns=0"

	// containerRemedy has all settings, because each obstacle hides the next.
	containerRemedy = "in a container, use docker run --user 1000:1000 --security-opt seccomp=unconfined --security-opt apparmor=unconfined --security-opt systempaths=unconfined; " +
		"in a pod, set hostUsers: false, runAsUser: 1000, runAsGroup: 1000, procMount: Unmasked, and Unconfined seccomp and AppArmor profiles (docs/operate/restricted-hosts.md)"

	// inheritedLimit is what a user namespace shows, whatever the limits above it are.
	inheritedLimit = "2147483647"
)

func readSysctl(dir, name string) string {
	b, _ := os.ReadFile(filepath.Join(dir, name)) // not every kernel has it
	return strings.TrimSpace(string(b))
}

// explainUserns names the cause of a failure to create the simplest sandbox, and the remedy (F15).
func explainUserns(sysctls string, failure error) (why, remedy string) {
	switch {
	case readSysctl(sysctls, "kernel/unprivileged_userns_clone") == "0":
		return "user namespaces are switched off (kernel.unprivileged_userns_clone is 0)", "sysctl -w kernel.unprivileged_userns_clone=1, and a file in /etc/sysctl.d to keep it"
	case reachedLimit(failure) || readSysctl(sysctls, "user/max_user_namespaces") == "0":
		return explainLimits(sysctls, "user", "mnt", "pid", "ipc", "uts")
	case readSysctl(sysctls, appArmorSysctl) == "1":
		return "AppArmor lets only confined programs make user namespaces (kernel.apparmor_restrict_unprivileged_userns is 1)", appArmorRemedy
	}
	return failure.Error(), containerRemedy
}

func launchRemedy(failure string) string {
	if strings.Contains(failure, "new mount namespace: "+syscall.EPERM.Error()) {
		return "a root daemon needs CAP_SYS_ADMIN; " + containerRemedy
	}
	return "fix the cause above; sandboxes need bash, and a runnerd-shim of this version that every user can execute"
}

// reachedLimit recognizes ENOSPC in the words of old and new versions of bubblewrap.
func reachedLimit(failure error) bool {
	text := strings.ToLower(failure.Error())
	return strings.Contains(text, "enospc") || strings.Contains(text, syscall.ENOSPC.Error())
}

// explainLimits names the settings that make the creation of some kinds of namespaces fail with ENOSPC.
func explainLimits(sysctls string, kinds ...string) (why, remedy string) {
	var all, zero, raised []string
	for _, kind := range kinds {
		name := "max_" + kind + "_namespaces"
		all = append(all, "user."+name)
		if readSysctl(sysctls, "user/"+name) == "0" {
			zero, raised = append(zero, "user."+name+" is 0"), append(raised, "user."+name+"=63000")
		}
	}
	if len(zero) > 0 {
		return fmt.Sprintf("the host has switched them off (%s)", strings.Join(zero, ", ")), "sysctl -w " + strings.Join(raised, " ") + ", and a file in /etc/sysctl.d to keep it"
	}
	names := strings.Join(all, " or ")
	return "the limit " + names + " is reached", "raise " + names + " on the host, outside any container"
}
