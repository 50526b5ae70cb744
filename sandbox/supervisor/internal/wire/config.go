package wire

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// InitConfig is what init must know besides its command line.
type InitConfig struct {
	Drain   time.Duration
	Limits  []Rlimit
	Forward *Forward
	Input   *Input
	Files   []string // names of the descriptors that come with it, after 0, 1 and 2
	Secrets int      // messages that follow, see Secret
	Image   int      // descriptor from which the leader reads its command; 0 if init has it
	Late    int      // descriptor of a socket on which secret files come with that command
	Tasks   []int    // descriptors of the tasks files by which the leader enters its cgroups
	Command int      // descriptor of a Command; 0 if init's arguments are the command
	Serve   bool     // see Spec
	Scope   bool     // see Spec.ScopeSockets
	Threads int      // the limit that init enforces, or 0; see Spec.SharedProcs
	Link    bool     // see MsgNetlink
	Group   bool     // the sandbox is in a group
	// HostPorts are the ports of the host's loopback that an instance's policy opens.
	HostPorts []int
}

// Encode gives "drain=NANOS", "rlimit=RESOURCE:VALUE", "forward=PORT:SOCKET",
// "file=NAME", "image=FD", "late=FD", "tasks=FD", "command=FD", "serve=1", "scope=1", "link=1", "group=1", "hostport=PORT", "threads=NUMBER", "secrets=NUMBER" and "input=..." lines.
func (c InitConfig) Encode() []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "drain=%d\n", c.Drain.Nanoseconds())
	for _, l := range c.Limits {
		fmt.Fprintf(&b, "rlimit=%d:%d\n", l.Resource, l.Value)
	}
	if c.Forward != nil {
		fmt.Fprintf(&b, "forward=%s\n", c.Forward.encode())
	}
	if c.Input != nil {
		fmt.Fprintf(&b, "input=%s\n", c.Input.encode())
	}
	for _, name := range c.Files {
		fmt.Fprintf(&b, "file=%s\n", name)
	}
	for _, fd := range c.Tasks {
		fmt.Fprintf(&b, "tasks=%d\n", fd)
	}
	if c.Image > 0 {
		fmt.Fprintf(&b, "image=%d\n", c.Image)
	}
	if c.Late > 0 {
		fmt.Fprintf(&b, "late=%d\n", c.Late)
	}
	if c.Command > 0 {
		fmt.Fprintf(&b, "command=%d\n", c.Command)
	}
	if c.Serve {
		b.WriteString("serve=1\n")
	}
	if c.Scope {
		b.WriteString("scope=1\n")
	}
	if c.Link {
		b.WriteString("link=1\n")
	}
	if c.Group {
		b.WriteString("group=1\n")
	}
	for _, port := range c.HostPorts {
		fmt.Fprintf(&b, "hostport=%d\n", port)
	}
	if c.Threads > 0 {
		fmt.Fprintf(&b, "threads=%d\n", c.Threads)
	}
	if c.Secrets > 0 {
		fmt.Fprintf(&b, "secrets=%d\n", c.Secrets)
	}
	return []byte(b.String())
}

func (c *InitConfig) addLimit(s string) error {
	resource, value, _ := strings.Cut(s, ":")
	r, err := strconv.Atoi(resource)
	if err != nil {
		return err
	}
	v, err := strconv.ParseUint(value, 10, 64)
	if err != nil {
		return err
	}
	c.Limits = append(c.Limits, Rlimit{r, v})
	return nil
}

type Rlimit struct {
	Resource int
	Value    uint64
}

func ParseInitConfig(b []byte) (InitConfig, error) {
	var c InitConfig
	for line := range strings.Lines(string(b)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		var err error
		switch key {
		case "drain":
			var n int64
			n, err = strconv.ParseInt(value, 10, 64)
			c.Drain = time.Duration(n)
		case "rlimit":
			err = c.addLimit(value)
		case "forward":
			c.Forward, err = parseForward(value)
		case "input":
			c.Input, err = parseInput(value)
		case "file":
			c.Files = append(c.Files, value)
		case "tasks":
			var fd int
			fd, err = strconv.Atoi(value)
			c.Tasks = append(c.Tasks, fd)
		case "image":
			c.Image, err = strconv.Atoi(value)
		case "late":
			c.Late, err = strconv.Atoi(value)
		case "command":
			c.Command, err = strconv.Atoi(value)
		case "serve":
			c.Serve = true
		case "scope":
			c.Scope = true
		case "link":
			c.Link = true
		case "group":
			c.Group = true
		case "hostport":
			var port int
			port, err = strconv.Atoi(value)
			c.HostPorts = append(c.HostPorts, port)
		case "threads":
			c.Threads, err = strconv.Atoi(value)
		case "secrets":
			c.Secrets, err = strconv.Atoi(value)
		default:
			err = fmt.Errorf("unknown key %q", key)
		}
		if err != nil {
			return c, fmt.Errorf("init config: %w", err)
		}
	}
	return c, nil
}

// encode gives "PORT:SOCKET".
func (f *Forward) encode() string { return strconv.Itoa(f.Port) + ":" + f.Socket }

func parseForward(s string) (*Forward, error) {
	port, socket, _ := strings.Cut(s, ":")
	n, err := strconv.Atoi(port)
	if err != nil {
		return nil, err
	}
	f := &Forward{Port: n, Socket: socket}
	return f, f.validate()
}

// encode gives "stream" or "terminal:ROWS:COLS" for init's configuration.
func (i *Input) encode() string {
	if i.Terminal == nil {
		return "stream"
	}
	return fmt.Sprintf("terminal:%d:%d", i.Terminal.Rows, i.Terminal.Cols)
}

func parseInput(s string) (*Input, error) {
	size, isTerminal := strings.CutPrefix(s, "terminal:")
	if !isTerminal {
		if s != "stream" {
			return nil, fmt.Errorf("unknown input %q", s)
		}
		return &Input{}, nil
	}
	var w WindowSize
	if _, err := fmt.Sscanf(size, "%d:%d", &w.Rows, &w.Cols); err != nil {
		return nil, err
	}
	return &Input{Terminal: &w}, w.validate()
}
