package ondemand

import (
	"fmt"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"
)

func TestI7TheFileServerIsConfined(t *testing.T) {
	t.Parallel()
	withEachUser(t, "", func(t *testing.T, s *site) {
		x := s.startCold(borrower)
		s.hold(x.Options(), "true")
		defer s.release()
		field := func(pid int, file, pattern string) string {
			text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
			s.owner.Check(err)
			found := regexp.MustCompile("(?m)" + pattern + `\s*(\S+)`).FindStringSubmatch(string(text))
			return append(found, "", "")[1]
		}
		server := s.servers()[0]
		if field(server.PID, "status", "^Uid:") == "0" || strings.Trim(field(server.PID, "status", "^CapPrm:"), "0") != "" ||
			field(server.PID, "status", "^Seccomp:") != "2" || server.Comm != "runnerd-tools" {
			t.Errorf("the server is not confined: %v", server)
		}
		const memoryCgroup = `^(?:\d+:memory|0:):`
		own, supervisors := field(s.gates[0].PID, "cgroup", memoryCgroup), field(server.PPID, "cgroup", memoryCgroup)
		if own != supervisors { // the runner has cgroups
			s.Eventually("the server is in the cgroup that the sandboxes share", func() bool {
				return strings.TrimSuffix(field(server.PID, "cgroup", memoryCgroup), "/image-servers") == path.Dir(own)
			})
		}
	})
}
