package trustdir

// Check accepts every path.
func Check(string, ...int) error { return nil }

// Owner returns -1, because a file has no UID.
func Owner(string) int { return -1 }
