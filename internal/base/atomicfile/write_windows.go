package atomicfile

import "os"

// Write overwrites path in place: Windows has no atomic replacement.
func Write(path string, data []byte, mode os.FileMode) error { return os.WriteFile(path, data, mode) }
