package binfmt

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
)

// HostDir is where a host shows its registrations.
const HostDir = "/proc/sys/fs/binfmt_misc"

// Find returns the emulator of a registration in dir that works in sandboxes, or says what is missing.
func Find(dir fs.FS, architecture string) (emulator string, _ error) {
	status, err := fs.ReadFile(dir, "status")
	if err != nil {
		return "", errors.New("binfmt_misc is not mounted at " + HostDir)
	}
	if string(status) != "enabled\n" {
		return "", errors.New("the host's binfmt_misc is disabled")
	}
	files, err := fs.ReadDir(dir, ".")
	if err != nil {
		return "", err
	}
	missing := fmt.Errorf("the host's binfmt_misc has no entry for %s programs", architecture)
	for _, file := range files {
		text, _ := fs.ReadFile(dir, file.Name()) // "register" is not readable
		switch e := parseEntry(string(text)); {
		case !e.matches(header(architecture, typeFixed)) || !e.matches(header(architecture, typeRelocatable)):
		case !e.enabled:
			missing = fmt.Errorf("the host's binfmt_misc entry %s is disabled", file.Name())
		case !strings.Contains(e.flags, "F"): // the kernel may prefer it to any other
			return "", fmt.Errorf("the host's binfmt_misc entry %s lacks the flag F, so a sandbox would not find its emulator", file.Name())
		default:
			emulator = e.interpreter
		}
	}
	if emulator == "" {
		return "", missing
	}
	return emulator, nil
}

// entry is one registration.
type entry struct {
	enabled            bool
	interpreter, flags string
	offset             int
	magic, mask        []byte
}

// parseEntry returns an entry that matches nothing if the text is not one.
func parseEntry(text string) entry {
	fields := map[string]string{}
	for line := range strings.SplitSeq(text, "\n") {
		key, value, _ := strings.Cut(line, " ")
		fields[key] = value
	}
	offset, offsetErr := strconv.ParseUint(fields["offset"], 10, 16)
	magic, magicErr := hex.DecodeString(fields["magic"])
	mask, maskErr := hex.DecodeString(cmp.Or(fields["mask"], strings.Repeat("ff", len(magic))))
	if errors.Join(offsetErr, magicErr, maskErr) != nil || len(mask) != len(magic) {
		return entry{}
	}
	return entry{strings.HasPrefix(text, "enabled\n"), fields["interpreter"], fields["flags:"], int(offset), magic, mask}
}

func (e entry) matches(file []byte) bool {
	if len(e.magic) == 0 || e.offset+len(e.magic) > len(file) {
		return false
	}
	for i, want := range e.magic {
		if (file[e.offset+i]^want)&e.mask[i] != 0 {
			return false
		}
	}
	return true
}
