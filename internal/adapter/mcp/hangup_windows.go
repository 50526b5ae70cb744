package mcp

import (
	"io"
	"time"
)

const hangupPoll = time.Second

// hungUp is always false on Windows, so open calls run to completion there.
func hungUp(io.Writer) bool { return false }
