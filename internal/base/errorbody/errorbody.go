// Package errorbody keeps an error response that was cut off from being taken for another error. Without
// the body, Connect derives the code from the status, and "not found" becomes "unimplemented".
package errorbody

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
)

// limit is more than an error of the API needs.
const limit = 1 << 20

// Receive takes the results of a round trip, which then fails unless an error's body arrives.
func Receive(res *http.Response, err error) (*http.Response, error) {
	if err != nil || res.StatusCode < http.StatusBadRequest {
		return res, err
	}
	start, err := io.ReadAll(io.LimitReader(res.Body, limit))
	if err != nil {
		res.Body.Close()
		return nil, fmt.Errorf("read the response: %w", err)
	}
	res.Body = struct {
		io.Reader
		io.Closer
	}{io.MultiReader(bytes.NewReader(start), res.Body), res.Body}
	return res, nil
}
