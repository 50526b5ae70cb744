package web

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/net/http/httpguts"

	"skerry.internal/cmd/runnerd-tools/internal/outbound"
	"skerry.internal/cmd/runnerd-tools/internal/toolkit"
	"skerry.internal/internal/api/toolspec"
	"skerry.internal/proto/problem"
)

// NewRequester sets up the worker for http_request.
func NewRequester(w *toolkit.Worker) error {
	toolkit.Handle(w, "http_request", requester{outbound.New(w.HTTP)}.request)
	return nil
}

type requester struct{ client outbound.Client }

type response struct {
	Status    int               `json:"status"`
	Headers   map[string]string `json:"headers"`
	Body      string            `json:"body"`
	Encoding  string            `json:"bodyEncoding,omitempty"`
	Untrusted bool              `json:"untrusted"`
}

func (r requester) request(ctx context.Context, call toolkit.Call, a toolspec.HTTPRequest) (toolkit.Result, error) {
	ctx, cancel := withTimeLimit(ctx)
	defer cancel()
	req, err := outbound.NewRequest(ctx, a.Method, a.URL, strings.NewReader(a.Body), call.AllowsDomain)
	if err != nil {
		return toolkit.Result{}, err
	}
	if req.URL.Scheme != "https" {
		return toolkit.Result{}, problem.Invalid("url", "use https://, or read the page with web_fetch", "is not an HTTPS URL")
	}
	if err := setHeaders(req, a.Headers); err != nil {
		return toolkit.Result{}, err
	}
	res, err := r.client.RoundTrip(req)
	if err != nil {
		return toolkit.Result{}, err
	}
	defer res.Body.Close()
	body, more, err := outbound.ReadBody(res, maxBody)
	if more {
		err = problem.Limit("url", "1 MiB in the response", fmt.Sprintf("the server returned HTTP %d; ask for less, for example with a Range header", res.StatusCode))
	}
	if err != nil {
		return toolkit.Result{}, err
	}
	return describe(res, body), nil
}

func setHeaders(req *http.Request, headers map[string]string) error {
	for name, value := range headers {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) {
			return problem.Invalid("headers", "remove control characters, and spaces from the name", "%.100q is not a valid header", name)
		}
		switch strings.ToLower(name) {
		case "host", "upgrade", "transfer-encoding":
			return problem.Invalid("headers", "remove it", "%s cannot be set", name)
		case "content-length", "connection", "accept-encoding": // the transport sets these
		default:
			req.Header.Set(name, value)
		}
	}
	return nil
}

func describe(res *http.Response, body []byte) toolkit.Result {
	out := response{Status: res.StatusCode, Headers: map[string]string{}, Untrusted: true}
	head := []string{fmt.Sprintf("HTTP %d; %s", res.StatusCode, outbound.Untrusted)}
	for _, name := range slices.Sorted(maps.Keys(res.Header)) {
		value := strings.Join(res.Header[name], ", ")
		out.Headers[strings.ToLower(name)] = value
		head = append(head, name+": "+value)
	}
	var isText bool
	if out.Body, isText = decodeText(body, res.Header.Get("Content-Type")); !isText {
		out.Body, out.Encoding = base64.StdEncoding.EncodeToString(body), "base64"
		head = append(head, "the body is binary and shown as base64")
	}
	return toolkit.Result{Value: out, Text: []string{strings.Join(head, "\n"), out.Body}}
}
