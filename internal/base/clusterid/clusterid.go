// Package clusterid has the error with which a daemon reports that it has met another cluster.
package clusterid

import "fmt"

// MismatchError means that a peer's certificate names another cluster than this host's.
type MismatchError struct {
	// Other is what the peer claims. This host cannot verify it.
	Own, Other string
}

// Error implements error.
func (e *MismatchError) Error() string {
	return fmt.Sprintf("the peer belongs to cluster %.64s, but this host's data_dir to cluster %s; keep data_dir, and see docs/operate/cluster.md#another-cluster", e.Other, e.Own)
}
