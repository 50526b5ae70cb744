package hint

import (
	"strings"
	"testing"
)

// The messages are those of Debian 12's programs.
func TestOneIDIsNamedWithItsRemedy(t *testing.T) {
	for _, r := range []Run{
		{Command: "apt-get install -y postgresql", Output: "Error: initdb failed\nError: could not create default cluster. Please create it manually with"},
		{Command: "service postgresql start", Output: `No PostgreSQL clusters exist; see "man pg_createcluster" ... (warning).`},
		{Failed: true, Output: "Error: Could not change user id"},
		{Failed: true, Output: "Error: specified cluster '15 main' does not exist"},
		{Failed: true, Output: "initdb: error: cannot be run as root"},
		{Failed: true, Output: `"root" execution of the PostgreSQL server is not permitted.`},
		{Failed: true, Output: "Connection reset by 127.0.0.1 port 22"},
		{Failed: true, Output: "permanently_set_uid: was able to restore old [e]gid [preauth]"},
		{Failed: true, Output: "postfix/postfix-script[2966]: warning: not owned by group postdrop: /usr/sbin/postqueue"},
		{Failed: true, Command: "postfix start"},
		{Failed: true, Output: "su: Authentication failure"},
		{Failed: true, Output: "runuser: may not be used by non-root users"},
		{Failed: true, Output: `sudo: The "no new privileges" flag is set, which prevents sudo from running as root.`},
	} {
		if got := InInstance(r, false); strings.Contains(got, "single") {
			t.Errorf("with a range, %+v: %q", r, got)
		}
		r.OneID = true
		if got := InInstance(r, false); !strings.Contains(got, "root mode single") || !strings.Contains(got, "/etc/subuid") {
			t.Errorf("%+v: %q", r, got)
		}
	}
	for _, r := range []Run{
		{Command: "cat install.log", Output: "Error: could not create default cluster."},
		{Command: "postfix start"},
		{Failed: true, Command: "su app -c pytest", Output: "1 failed"},
		{Failed: true, Output: "Connection reset by 192.0.2.1 port 22"},
	} {
		r.OneID = true
		if got := InInstance(r, false); got != "" {
			t.Errorf("%+v: %q", r, got)
		}
	}
	if got := InInstance(Run{Failed: true, Output: `sudo: The "no new privileges" flag is set`}, false); !strings.Contains(got, "stop and resume") {
		t.Errorf("with a range: %q", got)
	}
}

func TestInstancesAreOfferedForRoot(t *testing.T) {
	for command, output := range map[string]string{
		"apt-get install -y jq":   "E: Unable to acquire the dpkg frontend lock, are you root?",
		"apt-get update":          "E: List directory /var/lib/apt/lists/partial is missing. - Acquire (2: No such file or directory)",
		"apt-get -y upgrade":      "E: Unable to acquire the dpkg frontend lock, are you root?",
		"apt install jq":          "E: Unable to determine a suitable packaging system type",
		"dpkg -i a.deb":           "dpkg: error: requested operation requires superuser privilege",
		"sudo apt-get install jq": `sudo: The "no new privileges" flag is set, which prevents sudo from running as root.`,
		"sudo make install":       "bash: line 1: sudo: command not found",
		"sh setup.sh":             "setup.sh: 1: sudo: not found",
	} {
		for _, may := range []bool{false, true} {
			got := Of(Run{Failed: true, Command: command, Output: output, MayStartInstance: may})
			if !strings.Contains(got, "no root user") || strings.Contains(got, "instance_start") != may {
				t.Errorf("%s, may start one: %t: %q", command, may, got)
			}
		}
	}
}

func TestAnInstancesEnvironmentIsChangedFromOutside(t *testing.T) {
	for _, output := range []string{"No module named pip", "OSError: [Errno 30] Read-only file system", "(from versions: none)"} {
		r := Run{Failed: true, Command: "python -m pip install numpy", Output: output, Networks: []string{"pypi"}}
		for _, hostSystem := range []bool{false, true} {
			for _, r.Environment = range []bool{false, true} {
				if got := InInstance(r, hostSystem); strings.Contains(got, "latest_environment") != r.Environment {
					t.Errorf("%+v: %q", r, got)
				}
			}
		}
	}
}
