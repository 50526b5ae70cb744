package ending

import (
	"net/http"
)

// Header is set by a coordinator on a call to a runner. If that call stops work, this is the cause.
const Header = "Skerry-Stop-Cause"

// OfCall returns the cause of a stop that a call to a runner requests.
func OfCall(h http.Header) string {
	if cause := h.Get(Header); IsFault(cause) {
		return cause
	}
	return Requested
}
