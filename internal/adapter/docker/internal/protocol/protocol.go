// Package protocol has what all routes of Docker's API share: errors, JSON, queries, filters and events.
package protocol

import (
	"cmp"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/moby/moby/api/types/common"
)

// maxBody limits a request in JSON.
const maxBody = 4 << 20

// Error is a failure with Docker's status code.
type Error struct {
	Status  int
	Message string
}

func (e *Error) Error() string { return e.Message }

// Errorf returns an *Error. Clients look for Docker's own words in some messages.
func Errorf(status int, format string, args ...any) error {
	return &Error{status, fmt.Sprintf(format, args...)}
}

// Unsupported refuses an option by name.
func Unsupported(option, remedy string) error {
	return Errorf(http.StatusBadRequest, "Skerry does not support %s; %s", option, remedy)
}

// Describe returns the status and the message of any error.
func Describe(err error) (int, string) {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status, err.Error()
	}
	e, ok := errors.AsType[*connect.Error](err)
	if !ok {
		return http.StatusInternalServerError, err.Error()
	}
	return cmp.Or(statuses[e.Code()], http.StatusInternalServerError), strings.Replace(err.Error(), e.Error(), e.Message(), 1)
}

var statuses = map[connect.Code]int{
	connect.CodeInvalidArgument: http.StatusBadRequest, connect.CodeNotFound: http.StatusNotFound,
	connect.CodeAlreadyExists: http.StatusConflict, connect.CodeFailedPrecondition: http.StatusConflict,
	connect.CodePermissionDenied: http.StatusForbidden, connect.CodeUnauthenticated: http.StatusForbidden,
	connect.CodeUnavailable: http.StatusServiceUnavailable, connect.CodeUnimplemented: http.StatusNotImplemented,
}

// Final keeps only the status and the message of an error that has been handled.
func Final(err error) error {
	status, message := Describe(err)
	return &Error{status, message}
}

// Message is the second result of Describe.
func Message(err error) string {
	_, message := Describe(err)
	return message
}

// Handler returns an error only if it has written nothing. Later, it panics with http.ErrAbortHandler.
type Handler func(http.ResponseWriter, *http.Request) error

func (h Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := h(w, r); err != nil {
		status, message := Describe(err)
		_ = JSON(w, status, common.ErrorResponse{Message: message})
	}
}

// Routes maps patterns without the API version, such as "GET /info", to their handlers.
type Routes map[string]Handler

// JSON writes a response. It returns an error only if the value cannot be encoded.
func JSON(w http.ResponseWriter, status int, value any) error {
	body, err := json.Marshal(value)
	if err != nil {
		return err
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(append(body, '\n')) // the client has gone
	return nil
}

// Done writes a status without a body, unless there is an error.
func Done(w http.ResponseWriter, status int, err error) error {
	if err == nil {
		w.WriteHeader(status)
	}
	return err
}

// Lines sends the headers, and returns a function that sends one JSON value.
func Lines(w http.ResponseWriter) func(value any) error {
	w.Header().Set("Content-Type", "application/json")
	flush := http.NewResponseController(w).Flush
	_ = flush() // the first value reports a failure
	return func(value any) error {
		if err := json.NewEncoder(w).Encode(value); err != nil {
			return err
		}
		return flush()
	}
}

// Decode reads a request's JSON body, which may be empty.
func Decode(r *http.Request, value any) error {
	body, err := io.ReadAll(http.MaxBytesReader(nil, r.Body, maxBody))
	if err == nil && len(body) > 0 {
		err = json.Unmarshal(body, value)
	}
	if err != nil {
		return Errorf(http.StatusBadRequest, "invalid JSON: %v", err)
	}
	return nil
}

// Bool reads a query parameter as Docker does.
func Bool(r *http.Request, name string) bool {
	return !slices.Contains([]string{"", "0", "no", "false", "none"}, strings.ToLower(r.URL.Query().Get(name)))
}

// Time reads seconds since 1970, a date or a duration before now. It returns the zero time for "" and "0".
func Time(name, text string) (time.Time, error) {
	if text == "" || text == "0" {
		return time.Time{}, nil
	}
	if since, err := time.ParseDuration(text + "s"); err == nil && strings.Trim(text, "0123456789.") == "" {
		return time.Unix(0, int64(since)), nil
	}
	if ago, err := time.ParseDuration(text); err == nil {
		return time.Now().Add(-ago), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02Z07:00", time.DateOnly} {
		if at, err := time.ParseInLocation(layout, text, time.Local); err == nil {
			return at, nil
		}
	}
	return time.Time{}, Errorf(http.StatusBadRequest, "%s: %.64q is not a time; use seconds since 1970", name, text)
}

// NewID returns 64 hexadecimal digits. The first is a letter, so that the short form is a host name.
func NewID() string {
	var id [32]byte
	_, _ = rand.Read(id[:]) // it never fails
	id[0] |= 0xc0
	return hex.EncodeToString(id[:])
}
