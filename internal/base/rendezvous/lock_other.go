//go:build !unix

package rendezvous

import "os"

// tryLock locks nothing, because ssh shares no logins on these systems.
func tryLock(*os.File) bool { return true }
