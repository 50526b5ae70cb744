package sciencediscovery

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"reflect"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/internal/format/decodelimit"
	"skerry.internal/proto/problem"
)

const (
	maxBody = 2_000_000
	maxSkew = 30 * time.Second
)

type object = map[string]any

// handler returns a value to send as JSON, or a stream.
type handler func(*http.Request) (any, error)

// stream is a response of raw bytes.
type stream struct {
	size  uint64
	write func(io.Writer) error
}

// statusError is an error with another HTTP status than 400.
type statusError struct {
	status int
	error
}

type router struct {
	*http.ServeMux
	secret string
}

func newRouter(secret string) router {
	m := router{http.NewServeMux(), secret}
	m.route("/", http.StatusOK, func(*http.Request) (any, error) {
		return nil, statusError{http.StatusNotFound, errors.New("Not found")}
	})
	return m
}

// route registers a handler that needs the bearer token.
func (m router) route(pattern string, status int, h handler) {
	m.public(pattern, status, func(r *http.Request) (any, error) {
		if !hmac.Equal([]byte(r.Header.Get("Authorization")), []byte("Bearer "+m.secret)) {
			return nil, statusError{http.StatusUnauthorized, errors.New("Unauthorized")}
		}
		return h(r)
	})
}

// signed registers a handler that also needs a signature.
func (m router) signed(pattern string, status int, h handler) {
	m.route(pattern, status, func(r *http.Request) (any, error) {
		body, err := readBody(r, maxBody)
		if err != nil {
			return nil, err
		}
		if !validSignature(m.secret, r.Header, body, time.Now()) {
			return nil, statusError{http.StatusUnauthorized, errors.New("invalid or expired execution signature")}
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		return h(r)
	})
}

func validSignature(secret string, h http.Header, body []byte, now time.Time) bool {
	stamp := h.Get("X-Science-Execution-Timestamp")
	ms, err := strconv.ParseInt(stamp, 10, 64)
	mac := hmac.New(sha256.New, []byte(secret))
	fmt.Fprintf(mac, "%s\n%s", stamp, hexSum(body))
	return err == nil && now.Sub(time.UnixMilli(ms)).Abs() <= maxSkew && hmac.Equal(hex.AppendEncode(nil, mac.Sum(nil)), []byte(h.Get("X-Science-Execution-Signature")))
}

func (m router) public(pattern string, success int, h handler) {
	m.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		value, err := h(r)
		status := success
		if err != nil {
			status, value = statusOf(err), object{"error": describe(err)}
		}
		if s, ok := value.(stream); ok {
			w.Header().Set("Content-Type", "application/octet-stream")
			w.Header().Set("Content-Length", strconv.FormatUint(s.size, 10))
			_ = s.write(w) // the client detects a short body
			return
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		_ = json.NewEncoder(w).Encode(value) // it fails only if the client has left
	})
}

func statusOf(err error) int {
	if e, ok := errors.AsType[statusError](err); ok {
		return e.status
	}
	if transient(err) {
		return http.StatusServiceUnavailable
	}
	return http.StatusBadRequest
}

func describe(err error) string {
	if remedy := problem.Of(err).GetRemedy(); !strings.Contains(err.Error(), remedy) {
		return err.Error() + "; " + remedy
	}
	return err.Error()
}

func readBody(r *http.Request, limit int) ([]byte, error) {
	body, err := io.ReadAll(io.LimitReader(r.Body, int64(limit)+1))
	if len(body) > limit {
		return nil, fmt.Errorf("the request body exceeds %d bytes", limit)
	}
	return body, err
}

func decode(r *http.Request, limit int, into any) error {
	body, err := readBody(r, limit)
	if err != nil || len(body) == 0 {
		return err
	}
	if over := decodelimit.Default.JSON(body); over != nil {
		return fmt.Errorf("the request body %w; %s", over, over.Remedy)
	}
	return json.Unmarshal(body, into)
}

// withBody adapts a handler that takes a JSON request.
func withBody[T any](h func(*http.Request, T) (any, error)) handler {
	return func(r *http.Request) (any, error) {
		var body T
		if err := decode(r, maxBody, &body); err != nil {
			return nil, err
		}
		return h(r, body)
	}
}

func constant(value any) handler { return func(*http.Request) (any, error) { return value, nil } }

func hexSum(data []byte) string { return fmt.Sprintf("%x", sha256.Sum256(data)) }

func isoTime(t time.Time) string { return t.UTC().Format("2006-01-02T15:04:05.000Z") }

// isoStamp returns "" for an unset time.
func isoStamp(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return isoTime(t.AsTime())
}

// list makes a nil slice encode as [].
func list[T any](items []T) []T { return append([]T{}, items...) }

// present removes the optional fields of o that are empty strings or nil pointers.
func present(o object) object {
	maps.DeleteFunc(o, func(_ string, value any) bool {
		v := reflect.ValueOf(value)
		return (v.Kind() == reflect.String || v.Kind() == reflect.Pointer) && v.IsZero()
	})
	return o
}
