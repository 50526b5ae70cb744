package acceptance

import (
	"fmt"
	"io/fs"
	"strings"
)

// HCCL listens on these ports of the host, unless HCCL_IF_BASE_PORT moves them.
const firstHCCLPort, lastHCCLPort = 60000, 60031

// describeHCCLPorts says whether Linux can give one of HCCL's ports to another program's connection. sysctls is /proc/sys.
// That is only a warning, because it matters only for jobs in the host's network, and they can use other ports.
func describeHCCLPorts(sysctls fs.FS) string {
	ports := fmt.Sprintf("%d-%d", firstHCCLPort, lastHCCLPort)
	ephemeral, _ := fs.ReadFile(sysctls, "net/ipv4/ip_local_port_range") // Sscan then fails
	text, err := fs.ReadFile(sysctls, "net/ipv4/ip_local_reserved_ports")
	var low, high int
	if _, rangeErr := fmt.Sscan(string(ephemeral), &low, &high); err != nil || rangeErr != nil {
		return "cannot read whether " + ports + " are reserved"
	}
	reserved := strings.TrimSpace(string(text))
	for port := max(low, firstHCCLPort); port <= min(high, lastHCCLPort); port++ {
		if !listsPort(reserved, port) {
			return fmt.Sprintf("warning: another connection can take one of %s, and a job on several nodes then fails to start; "+
				"as root, run sysctl -w net.ipv4.ip_local_reserved_ports=%s", ports, strings.TrimPrefix(reserved+","+ports, ","))
		}
	}
	return "Linux assigns none of " + ports + " to other connections"
}

// listsPort reads a list such as 8080,60000-60015.
func listsPort(list string, port int) bool {
	for item := range strings.SplitSeq(list, ",") {
		var first, last int
		n, _ := fmt.Sscanf(item, "%d-%d", &first, &last) // n is 1 for a single port
		if n > 0 && first <= port && port <= max(first, last) {
			return true
		}
	}
	return false
}
