// Package checkagent names the temporary agents of skerry check, so that metrics can leave out
// the failures that it causes on purpose.
package checkagent

import (
	"crypto/rand"
	"encoding/hex"
	"strings"

	"skerry.internal/internal/api/ending"
)

const prefix, randomBytes = "check-", 6

// NewName returns a random name.
func NewName() string {
	var b [randomBytes]byte
	_, _ = rand.Read(b[:]) // never fails
	return prefix + hex.EncodeToString(b[:])
}

// Provoked reports whether a check caused a failure itself. It exceeds limits, cancels commands, and
// deletes its agent as an admin. Any other fault of the cluster is real.
func Provoked(agent, cause string) bool {
	return isCheck(agent) && (!ending.IsFault(cause) || cause == ending.Operator)
}

func isCheck(agent string) bool {
	random, found := strings.CutPrefix(agent, prefix)
	if !found {
		return false
	}
	decoded, err := hex.DecodeString(random)
	return err == nil && len(decoded) == randomBytes
}
