package instancerecord

import (
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// WaitingForDevices starts the detail of an instance that is in the queue for chips.
const WaitingForDevices = "waiting for devices"

// AwaitsDevices reports whether an instance's start is in that queue.
func AwaitsDevices(in *skerryv1.Instance) bool {
	return in.GetState() == skerryv1.InstanceStarting && strings.HasPrefix(in.GetDetail(), WaitingForDevices)
}
