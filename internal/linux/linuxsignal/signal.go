// Package linuxsignal reads the names of Linux's signals, on any system.
package linuxsignal

import (
	"slices"
	"strconv"
	"strings"
)

// The real-time signals, as glibc and Docker number them.
const realtimeMin, realtimeMax = 34, 64

// names start at signal 1.
var names = []string{"HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2", "PIPE", "ALRM", "TERM", "STKFLT",
	"CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG", "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS"}

var otherNames = map[string]int{"IOT": 6, "CLD": 17, "POLL": 29, "RTMIN": realtimeMin, "RTMAX": realtimeMax}

// Remedy is the advice for a text that is not a signal.
const Remedy = "use a name such as SIGINT, or a number from 1 to 64"

// Number accepts Docker's forms, such as SIGINT, int, 2 and SIGRTMIN+3. It returns 0 for any other text.
func Number(text string) int {
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	switch {
	case slices.Contains(names, name):
		return slices.Index(names, name) + 1
	case otherNames[name] != 0:
		return otherNames[name]
	case strings.HasPrefix(name, "RTMIN+"), strings.HasPrefix(name, "RTMAX-"):
		return add(otherNames[name[:5]], name[5:], realtimeMin)
	}
	return add(0, text, 1)
}

func add(base int, offset string, lowest int) int {
	n, err := strconv.Atoi(offset)
	if err != nil || n < lowest-base || n > realtimeMax-base {
		return 0
	}
	return base + n
}
