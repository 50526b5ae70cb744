// Package rootmode explains the root modes of instances in the same words everywhere.
package rootmode

import (
	"fmt"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// The values of Instance.root_mode for an instance with an image.
const (
	Range  = "range"
	Single = "single"
)

// Limit is what Single means to a user, and Remedy how a runner gets Range. Each is one clause of a hint.
const (
	Limit  = "root mode single has one user id, so programs that change their user fail or stay root, such as sshd, Postfix and PostgreSQL's service"
	Remedy = "for a range of ids, ask the operator to install newuidmap, give the runner's user 65536 ids in /etc/subuid and /etc/subgid, leave images.ids at auto, and restart the runner"
)

// OfPool returns a notice if any of a pool's pilots has one id, and otherwise "".
func OfPool(pool *skerryv1.Pool) string {
	single := 0
	for _, p := range pool.GetPilots() {
		if p.GetRootMode() == Single {
			single++
		}
	}
	if single == 0 {
		return ""
	}
	return fmt.Sprintf("Instances on %d of %d pilots of pool %s: %s; %s", single, len(pool.GetPilots()), pool.GetSpec().GetName(), Limit, Remedy)
}
