package rendezvous

import (
	"crypto/sha256"
	"fmt"
)

// AdminMark is the part of a context file that says which token skerry up saved there as the admin's.
// It no longer matches once the user has put another token into the file.
type AdminMark struct {
	AdminDigest string `json:"admin_digest,omitempty"`
}

// MarkAdmin returns the mark of a token. It is never zero.
func MarkAdmin(token string) AdminMark {
	return AdminMark{fmt.Sprintf("%.8x", sha256.Sum256([]byte(token)))}
}
