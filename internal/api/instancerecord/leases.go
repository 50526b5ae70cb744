package instancerecord

import (
	"strings"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// LeaseTokenHeader has the id of the caller's token, if that may use devices. Only a coordinator sets it.
const LeaseTokenHeader = "Skerry-Lease-Token"

// LeaseKeyPrefix begins the idempotency keys of skerry-lease. A caller of the API cannot use a slash.
const LeaseKeyPrefix = "skerry-lease/"

// IsLease reports whether a process of its instance requested the execution.
func IsLease(e *skerryv1.Execution) bool {
	return strings.HasPrefix(e.GetIdempotencyKey(), LeaseKeyPrefix)
}
