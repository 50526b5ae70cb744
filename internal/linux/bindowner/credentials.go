package bindowner

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// maxGroups is the kernel's limit.
const maxGroups = 65536

// overflowID is what the kernel shows for an id without a number.
const overflowID = 65534

// ids are a thread's real, effective and saved id.
type ids [3]uint32

// capabilities are a thread's sets.
type capabilities struct{ inheritable, permitted, effective, bounding, ambient uint64 }

// credentials have the numbers of the thread's own namespace, or noID for an id that has none.
type credentials struct {
	uids, gids ids
	groups     []uint32
	capabilities
	// threads is the number in its process.
	threads int
}

func readCredentials(tid int, v view) (credentials, error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", tid))
	return parseStatus(string(text), v), err
}

func parseStatus(text string, v view) (c credentials) {
	sets := map[string]*uint64{"CapInh": &c.inheritable, "CapPrm": &c.permitted, "CapEff": &c.effective, "CapBnd": &c.bounding, "CapAmb": &c.ambient}
	for line := range strings.Lines(text) {
		key, value, _ := strings.Cut(line, ":")
		value = strings.TrimSpace(value)
		switch {
		case key == "Uid":
			copy(c.uids[:], v.uids.parse(value))
		case key == "Gid":
			copy(c.gids[:], v.gids.parse(value))
		case key == "Groups":
			c.groups = v.gids.parse(value)
		case key == "Threads":
			c.threads, _ = strconv.Atoi(value) // the kernel has written it
		case sets[key] != nil:
			*sets[key], _ = strconv.ParseUint(value, 16, 64)
		}
	}
	return c
}

func (v idView) parse(list string) (parsed []uint32) {
	for field := range strings.FieldsSeq(list) {
		id, err := strconv.ParseUint(field, 10, 32)
		if err != nil {
			id = noID
		}
		parsed = append(parsed, v.fromSandbox(uint32(id)))
	}
	return parsed
}

// setCapabilities sets the three sets that capset takes.
func (t *thread) setCapabilities(c capabilities) error {
	const headerSize = 8
	header := t.store(unix.LINUX_CAPABILITY_VERSION_3, 0,
		uint32(c.effective), uint32(c.permitted), uint32(c.inheritable),
		uint32(c.effective>>32), uint32(c.permitted>>32), uint32(c.inheritable>>32))
	return t.do(t.numbers().capset, header, header+headerSize)
}

func (t *thread) setGroups(groups []uint32) error {
	return t.do(t.numbers().setgroups, uint64(len(groups)), t.store(groups...))
}
