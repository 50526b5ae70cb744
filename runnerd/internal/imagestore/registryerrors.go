package imagestore

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/retry"
	"skerry.internal/proto/problem"
)

// Pauses double, so fewAttempts take about 8 seconds and manyAttempts about 5 minutes.
const (
	defaultFirstPause = 250 * time.Millisecond
	maxDoublings      = 7
	maxRetryAfter     = time.Minute
	fewAttempts       = 6
	manyAttempts      = 16
)

// statusError is a response that reports a failure.
type statusError struct {
	code int
	// detail quotes the server's own message, if it has one.
	detail     string
	retryAfter time.Duration
}

func (e *statusError) Error() string {
	return fmt.Sprintf("%d %s%s", e.code, http.StatusText(e.code), e.detail)
}

func statusOf(res *http.Response) *statusError {
	e := &statusError{code: res.StatusCode}
	var body struct{ Errors []struct{ Message string } }
	if json.NewDecoder(io.LimitReader(res.Body, 8<<10)).Decode(&body) == nil && len(body.Errors) > 0 {
		e.detail = fmt.Sprintf(" (%.200q)", withoutURLs(body.Errors[0].Message))
	}
	if seconds, err := strconv.ParseUint(res.Header.Get("Retry-After"), 10, 32); err == nil {
		e.retryAfter = time.Duration(seconds) * time.Second
	}
	return e
}

var urlPattern = regexp.MustCompile(`[^\s"]*(://|\?\w)[^\s"]*`)

// withoutURLs hides what can carry a signature.
func withoutURLs(text string) string { return urlPattern.ReplaceAllString(text, "URL") }

// isTemporary reports whether another attempt may succeed soon.
func isTemporary(err error) bool {
	var status *statusError
	if errors.As(err, &status) {
		busy := status.code == http.StatusRequestTimeout || status.code == http.StatusTooManyRequests || status.code >= http.StatusInternalServerError
		return busy && status.retryAfter <= maxRetryAfter
	}
	var content invalid
	var certificate *tls.CertificateVerificationError
	return problem.Of(err) == nil && !errors.As(err, &content) && !errors.As(err, &certificate) && !errors.Is(err, http.ErrSchemeMismatch)
}

// isAbsent reports whether there is no server at an address.
func isAbsent(err error) bool {
	var dns *net.DNSError
	return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EHOSTUNREACH) || errors.As(err, &dns) && !dns.IsTimeout
}

// pause waits before another attempt. It returns false if ctx ends.
func (r *repository) pause(ctx context.Context, failures int, err error) bool {
	delay := retry.Backoff{First: r.firstPause, Max: r.firstPause << maxDoublings}.Delay(failures)
	var status *statusError
	if errors.As(err, &status) {
		delay = max(delay, status.retryAfter)
	}
	select {
	case <-time.After(delay):
		return true
	case <-ctx.Done():
		return false
	}
}

// failure describes an error for the caller. It wraps no io.EOF, which a reader would take for the end.
func (r *repository) failure(ctx context.Context, err error) error {
	var typed *problem.Error
	var content invalid
	var token *tokenError
	var request *url.Error
	status := &statusError{}
	errors.As(err, &status)
	switch {
	case err == nil, errors.As(err, &content):
		return err
	case errors.As(err, &typed):
		return typed
	case errors.Is(context.Cause(ctx), errTooSlow):
		return r.unavailable(errTooSlow.Error())
	case ctx.Err() != nil:
		return ctx.Err()
	case status.code == http.StatusUnauthorized, status.code == http.StatusForbidden:
		return problem.New(connect.CodeFailedPrecondition, problem.UpstreamFailed, "check the name, or ask the operator to check images.credentials_file",
			"the registry %s denied access to the image%s%s", r.host, status.detail, r.login.note)
	case errors.As(err, &token):
		return r.unavailable(token.Error())
	case status.code == http.StatusNotFound:
		return problem.New(connect.CodeNotFound, problem.NotFound, "check the name and the tag", "the registry %s does not have the image%s", r.host, status.detail)
	case errors.Is(err, http.ErrSchemeMismatch):
		return r.unavailable("it does not use TLS, and plain_http is not set for it")
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return r.unavailable("the connection ended before the response was complete")
	case errors.As(err, &request):
		if to, _ := url.Parse(request.URL); to != nil && to.Host != "" && to.Host != r.base.Host {
			return r.unavailable(fmt.Sprintf("it redirects to %.100s: %v", to.Host, request.Err))
		}
		return r.unavailable(request.Err.Error())
	}
	return r.unavailable(err.Error())
}

func (r *repository) unavailable(cause string) error {
	return problem.New(connect.CodeUnavailable, problem.UpstreamFailed, "retry, or ask the operator to check images.registries",
		"pulling from %s failed: %.300s", r.host, withoutURLs(cause)).Retry()
}

func misconfigured(key, what string, cause error) error {
	return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "ask the operator to check "+key, "the runner cannot read %s", what).Because(cause)
}
