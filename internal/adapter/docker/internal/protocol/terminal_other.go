//go:build !linux

package protocol

import "net/http"

// ShowOnTerminal does nothing, because only Linux gives access to a client's terminal.
func ShowOnTerminal(*http.Request, string) {}
