package suitetest

import (
	"errors"
	"io/fs"
	"strings"
)

// DataDirPrelude starts a bash script that copies or deletes a runner's data directory.
// Prepared sandboxes change their own files there, also just after the daemon's end.
const DataDirPrelude = `cp() { ! command cp "$@" 2>&1 | grep -v /prepared_; }
rm() { for _ in {1..50}; do command rm "$@" && return; set -- -f "$@"; sleep 0.1; done; false; }
`

// UnlessPrepared drops the error for a vanished file of a prepared sandbox.
func UnlessPrepared(err error) error {
	if errors.Is(err, fs.ErrNotExist) && strings.Contains(err.Error(), "/prepared_") {
		return nil
	}
	return err
}
