package reverse

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"skerry.internal/internal/api/tunnel"
)

// Ports maps the ports that instances connect to, to the HOST:PORT that the client dials. It is a flag's value.
type Ports map[uint32]string

// Set adds PORT, LOCAL:PORT or HOST:LOCAL:PORT, or several of them with commas.
func (p *Ports) Set(list string) error {
	if *p == nil {
		*p = Ports{}
	}
	for text := range strings.SplitSeq(list, ",") {
		port, target, ok := parse(strings.TrimSpace(text))
		switch earlier := (*p)[port]; {
		case !ok:
			return fmt.Errorf("%.100q is not PORT, LOCAL:PORT or HOST:LOCAL:PORT; use ports in 1..65535, as in 8000 or gateway.example:9000:8000", text)
		case earlier != "" && earlier != target:
			return fmt.Errorf("port %d leads to both %s and %s; name it once", port, earlier, target)
		case earlier == "" && len(*p) == tunnel.MaxPorts:
			return fmt.Errorf("an instance has at most %d host ports; use fewer", tunnel.MaxPorts)
		}
		(*p)[port] = target
	}
	return nil
}

func parse(text string) (port uint32, target string, ok bool) {
	target = text
	if i := strings.LastIndexByte(text, ':'); i >= 0 {
		target, text = text[:i], text[i+1:]
	}
	if !strings.Contains(target, ":") {
		target = "localhost:" + target
	}
	host, local, err := net.SplitHostPort(target)
	port = number(text)
	return port, target, err == nil && host != "" && number(local) != 0 && port != 0
}

// number returns 0 for text that is no port.
func number(text string) uint32 {
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return 0
	}
	return uint32(n)
}

// Numbers returns the ports that instances connect to, in order.
func (p Ports) Numbers() []uint32 { return slices.Sorted(maps.Keys(p)) }

// String implements flag.Value.
func (p Ports) String() string {
	var all []string
	for _, port := range p.Numbers() {
		all = append(all, fmt.Sprintf("%s:%d", p[port], port))
	}
	return strings.Join(all, ",")
}

// Type names the value in a flag's help.
func (Ports) Type() string { return "port" }
