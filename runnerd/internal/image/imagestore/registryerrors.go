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
	"os"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/action"
	"skerry.internal/internal/base/pause"
	"skerry.internal/internal/base/retry"
	"skerry.internal/proto/problem"
)

// A request gets a few attempts within about 2 seconds. After those, eachSource continues with the next source.
const (
	defaultFirstPause = 250 * time.Millisecond
	maxPause          = time.Second
	attempts          = 4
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
	} else if at, err := http.ParseTime(res.Header.Get("Retry-After")); err == nil {
		e.retryAfter = max(time.Until(at), 0)
	}
	return e
}

var urlPattern = regexp.MustCompile(`[^\s"]*(://|\?\w)[^\s"]*`)

// withoutURLs hides what can carry a signature.
func withoutURLs(text string) string { return urlPattern.ReplaceAllString(text, "URL") }

// outageOf returns nil unless a later attempt may succeed.
func outageOf(err error) *outageError {
	if status, ok := errors.AsType[*statusError](err); ok {
		if status.code == http.StatusRequestTimeout || status.code == http.StatusTooManyRequests || status.code >= http.StatusInternalServerError {
			return &outageError{retryAfter: status.retryAfter}
		}
		return nil
	}
	var content invalid
	var certificate *tls.CertificateVerificationError
	if problem.Of(err) != nil || errors.As(err, &content) || errors.As(err, &certificate) || errors.Is(err, http.ErrSchemeMismatch) {
		return nil
	}
	var op *net.OpError
	absent := errors.As(err, &op) && (op.Op == "dial" || op.Op == "proxyconnect")
	return &outageError{absent: absent, unroutable: absent && !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, syscall.ECONNRESET)}
}

// again waits before another attempt at a request. It returns false if there is none.
func (r *repository) again(ctx context.Context, failures int, err error) bool {
	outage := outageOf(err)
	if failures >= attempts || outage == nil || outage.absent || outage.retryAfter > maxPause || errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	return pause.For(ctx, max(retry.Backoff{First: r.firstPause, Max: maxPause}.Delay(failures), outage.retryAfter))
}

// failure describes an error for the caller. It wraps no io.EOF, which a reader would take for the end.
func (r *repository) failure(ctx context.Context, err error) error {
	described := r.describe(ctx, err)
	if typed, ok := errors.AsType[*problem.Error](described); ok && ctx.Err() == nil {
		if outage := outageOf(err); outage != nil {
			return typed.Because(outage)
		}
	}
	return described
}

func (r *repository) describe(ctx context.Context, err error) error {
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
		return r.unavailable("it does not use TLS, and plain_http is not set for it").
			Suggest("ask the operator to set it in images.registries; %s --registry http://%s", action.ChangeOwnCluster, r.host)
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

func (r *repository) unavailable(cause string) *problem.Error {
	return problem.New(connect.CodeUnavailable, problem.UpstreamFailed, "retry, or ask the operator to check images.registries",
		"pulling from %s failed: %.300s", r.host, withoutURLs(cause)).Retry()
}

func misconfigured(key, what string, cause error) error {
	return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "ask the operator to check "+key, "the runner cannot read %s", what).Because(cause)
}
