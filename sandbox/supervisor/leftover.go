package supervisor

import (
	"encoding/binary"
	"os"
	"strconv"
)

// reportLeftovers sends the number of processes that init is about to kill.
func reportLeftovers(control int) {
	entries, _ := os.ReadDir("/proc") // the count is only advice
	var count uint32
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == 1 {
			continue
		}
		if fields, err := statFields(pid); err == nil && string(fields[0]) != "Z" {
			count++
		}
	}
	_ = send(control, binary.LittleEndian.AppendUint32([]byte{msgLeftovers}, count))
}
