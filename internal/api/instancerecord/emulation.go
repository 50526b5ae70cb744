package instancerecord

import (
	"fmt"

	"skerry.internal/internal/api/platform"
)

// Emulated is an instance, or its record in the history.
type Emulated interface {
	GetEmulated() string
	GetEmulatedTimeouts() uint32
	GetEmulatedKills() uint32
}

// EmulationText returns the emulated platform, with the commands that may have been too slow. It is "" for a native instance.
func EmulationText(in Emulated) string {
	text := platform.Name(in.GetEmulated())
	if text == "" {
		return ""
	}
	if n := in.GetEmulatedTimeouts(); n > 0 {
		text += fmt.Sprint(", timeouts: ", n)
	}
	if n := in.GetEmulatedKills(); n > 0 {
		text += fmt.Sprint(", killed commands: ", n)
	}
	return text
}
