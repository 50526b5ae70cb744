package model

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"strings"
)

const maxRefusalBytes = 64 << 10

// overflowText matches how servers report a request that exceeds the context window.
// They have no common status or code for it.
var overflowText = regexp.MustCompile(`(?i)context[ _](length|size|window|limit)` + // OpenAI, DeepSeek, vLLM, SGLang, llama.cpp
	`|maximum model length|max_tokens must be at least 1` + // vLLM
	`|maximum input ids length|messages (token length must|len not) (be )?in` + // MindIE
	`|maximum allowed length|maximum input length|range of input length|prompt is too long` +
	`|exceeded model token limit|exceeds the maximum number of tokens|tokens \+ .max_new_tokens`)

// refusal is a response that is not a stream of events.
type refusal struct {
	status           int
	text, retryAfter string
}

func (r *refusal) Error() string { return fmt.Sprintf("HTTP %d: %s", r.status, r.text) }

func readRefusal(res *http.Response, body io.Reader) *refusal {
	data, _ := io.ReadAll(io.LimitReader(body, maxRefusalBytes)) // the status still says enough
	var nested struct{ Error struct{ Message string } }
	_ = json.Unmarshal(data, &nested) // any other form is shown whole
	return &refusal{res.StatusCode, cmp.Or(nested.Error.Message, strings.TrimSpace(string(data))), res.Header.Get("Retry-After")}
}

func isOverflow(err error) bool {
	if r, ok := errors.AsType[*refusal](err); ok && r.status == http.StatusRequestEntityTooLarge {
		return true
	}
	return overflowText.MatchString(err.Error())
}

// adapt returns the dialect that a refusal asks for. It returns d if it asks for none.
func (d dialect) adapt(req Request, err error) dialect {
	r, ok := errors.AsType[*refusal](err)
	switch {
	case !ok || r.status != http.StatusBadRequest && r.status != http.StatusUnprocessableEntity || isOverflow(err):
	case strings.Contains(r.text, "max_completion_tokens") && strings.Contains(r.text, "not supported"):
		d.completionTokens = true
	case strings.Contains(r.text, reasoningField) && d.sendsReasoning(req):
		d.reasoning = reasoningRefused
	case strings.Contains(r.text, reasoningField):
		d.reasoning = reasoningRequired
	}
	return d
}
