package mcp

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	// storedFrom is the length in bytes of a text that is stored.
	storedFrom = 8 << 10
	// abridgedLines leaves space for the lines that abridging adds.
	abridgedLines = outputLines - 20
)

// outputRef returns the ref of an execution's whole output, if its preview is shortened.
func outputRef(e *skerryv1.Execution) string {
	if e.GetStdout().GetOmittedBytes()+e.GetStdout().GetCollapsedBytes()+e.GetStderr().GetOmittedBytes()+e.GetStderr().GetCollapsedBytes() == 0 {
		return ""
	}
	return e.GetOutputRef()
}

// bound stores a long text if the caller can read it back, and shows only the head and
// tail of one that is too long for a model. The structured form stays whole.
func (r *result) bound(ctx context.Context, outputs Outputs, redact *redactor) {
	if r.stored {
		return
	}
	whole := redact.text(strings.Join(r.text, "\n"))
	long := len(r.heading)+len(whole) > longText || !r.paged && strings.Count(whole, "\n") > outputLines
	f, _ := ctx.Value(finderKey{}).(finder)
	ref, last, readable := r.ref, "", outputs != nil && (long || r.ref != "" || len(whole) > storedFrom) && f.reaches(toolOutputName)
	switch {
	case !readable:
		ref = ""
	case ref != "":
		last = "all retained output is stored as ref " + ref + ": search or read it with " + toolOutputName
	default:
		res, err := invoke(ctx, outputs.SaveOutput, &skerryv1.SaveOutputRequest{Text: whole})
		if ref = res.GetRef(); err != nil {
			last = "this result was not stored: " + clipText(describe(err, nil).Message, 300)
		} else {
			last = "stored as ref " + ref + ": read it again with " + toolOutputName
		}
	}
	if long {
		r.abridge(whole, len(redact.text(r.text[0])), ref)
	}
	if r.heading != "" {
		r.text = append([]string{r.heading}, r.text...)
	}
	if last != "" {
		r.text = append(r.text, last)
	}
	if ref != "" {
		r.addRef(ref)
	}
}

// abridge replaces the text blocks with the head and tail of whole, which joins them.
// A short first block, of size bytes, stays apart. ref is empty if nothing was stored.
func (r *result) abridge(whole string, size int, ref string) {
	r.text = nil
	start := 0
	if size < storedFrom && size < len(whole) {
		r.text, start = []string{whole[:size]}, size+1
	}
	lines := max(abridgedLines-strings.Count(whole[:start], "\n"), 4)
	head := start + headBytes(whole[start:], outputText*3/4, lines*3/4)
	tail := len(whole) - tailBytes(whole[head:], outputText/4, lines/4)
	how := "ask for a smaller part"
	switch {
	case r.ref != "" && ref != "":
		how = "read them with " + toolOutputName
	case ref != "":
		how = fmt.Sprintf("read them with %s: ref %q, charOffset %d", toolOutputName, ref, utf8.RuneCountInString(whole[:head]))
	}
	r.text = append(r.text, fmt.Sprintf("%s\n[... %d bytes omitted; %s ...]\n%s", whole[start:head], tail-head, how, whole[tail:]))
}

// addRef adds a ref to the links and the structured form.
func (r *result) addRef(ref string) {
	r.links = append(r.links, &sdk.ResourceLink{URI: outputsURI + ref, Name: ref, MIMEType: "text/plain"})
	if rest, ok := strings.CutPrefix(string(r.structured), "{"); ok && rest != "}" {
		quoted, _ := json.Marshal(ref)
		r.structured = json.RawMessage(`{"ref":` + string(quoted) + "," + rest)
	}
}
