package mcp

import (
	"cmp"
	"context"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"connectrpc.com/connect"
	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/wire"
)

// Resources are what results link to, and the inbox, of which a client can hear.
const (
	filesURI   = "skerry://files/"
	outputsURI = "skerry://outputs/"
	inboxURI   = "skerry://inbox"

	// maxResource is the size in bytes after which no further page of text is added.
	maxResource = 64 << 10
	// linkedFiles is how many files a result links to.
	linkedFiles = 10
	// linksSince is the version of the protocol whose clients know links.
	linksSince = "2025-06-18"
)

// addResources offers files, stored results and the inbox.
func addResources(s *sdk.Server, c Clients, redact *redactor) {
	offer := func(template, name, description, mime string, read resourceReader) {
		prefix, _, _ := strings.Cut(template, "{")
		s.AddResourceTemplate(&sdk.ResourceTemplate{URITemplate: template, Name: name, Description: description, MIMEType: mime}, resource(redact, prefix, mime, read))
	}
	offer(filesURI+"{+path}", "file", "A file in the workspace's last committed snapshot: text, an image, audio, or else a description.", "", func(ctx context.Context, rest string) (*sdk.ResourceContents, error) {
		return fileResource(ctx, c.Files, rest)
	})
	if c.Outputs != nil {
		offer(outputsURI+"{ref}", "stored result", "A long result of an earlier call, by its ref.", "text/plain", func(ctx context.Context, rest string) (*sdk.ResourceContents, error) {
			return asText(wholeOutput(ctx, c.Outputs, rest))
		})
	}
	if c.Inbox != nil {
		inbox := func(ctx context.Context, rest string) (*sdk.ResourceContents, error) {
			return asText(inboxPage(ctx, c.Inbox, rest))
		}
		const entries = "Finished executions that you have not seen, due timers and finished transfers, as JSON."
		s.AddResource(&sdk.Resource{URI: inboxURI, Name: "inbox", MIMEType: "application/json",
			Description: entries + " Subscribe to be notified of new entries."}, resource(redact, inboxURI, "application/json", inbox))
		offer(inboxURI+"/{after}", "inbox after a cursor", entries+" Reading it acknowledges all entries up to and including the cursor.", "application/json", inbox)
	}
}

// resourceReader returns the resource for the part of a URI that follows its prefix.
type resourceReader func(ctx context.Context, rest string) (*sdk.ResourceContents, error)

func asText(text string, err error) (*sdk.ResourceContents, error) {
	return &sdk.ResourceContents{Text: text}, err
}

func resource(redact *redactor, prefix, mime string, read resourceReader) sdk.ResourceHandler {
	return func(ctx context.Context, req *sdk.ReadResourceRequest) (*sdk.ReadResourceResult, error) {
		redact := redact.of(ctx)
		rest, err := url.PathUnescape(strings.TrimPrefix(req.Params.URI, prefix))
		if err != nil {
			return nil, sdk.ResourceNotFoundError(req.Params.URI)
		}
		content, err := read(ctx, rest)
		if p := problem.Of(err); p != nil && p.Reason == problem.NotFound {
			return nil, sdk.ResourceNotFoundError(req.Params.URI)
		}
		if err != nil {
			return nil, &jsonrpc.Error{Code: jsonrpc.CodeInvalidParams, Message: redact.text(describe(err, nil).String())}
		}
		content.URI, content.MIMEType, content.Text = req.Params.URI, cmp.Or(content.MIMEType, mime, "text/plain"), redact.text(content.Text)
		if content.Text == "" && content.Blob == nil {
			content.Blob = []byte{} // the SDK omits empty text, and clients require one of the two
		}
		return &sdk.ReadResourceResult{Contents: []*sdk.ResourceContents{content}}, nil
	}
}

// fileResource describes what it cannot return, because results link to every kind of file.
func fileResource(ctx context.Context, c Files, path string) (*sdk.ResourceContents, error) {
	req := &skerryv1.ReadFileRequest{Path: path, Offset: 1, Live: new(false)}
	for text := ""; ; {
		page, err := invoke(ctx, c.ReadFile, req)
		if err != nil {
			return withheld(pathText(path), err)
		}
		text += page.Text
		req.Snapshot, req.Offset = page.Snapshot, page.NextOffset
		switch {
		case page.Binary:
			req.Media = true
			res, err := invoke(ctx, c.ReadFile, req)
			if err != nil {
				return withheld(fmt.Sprintf("%s, %d bytes, %s", pathText(path), page.File.GetSize(), page.MediaType), err)
			}
			return &sdk.ResourceContents{MIMEType: res.Media.GetMediaType(), Blob: res.Media.GetData()}, nil
		case page.OmittedBytes > 0, page.NextOffset > 0 && len(text) > maxResource:
			return asText(text+"\n[truncated; use read_file. Last page: "+readText(ctx, page)+"]", nil)
		case page.NextOffset == 0:
			return asText(text, nil)
		}
	}
}

// withheld turns a refusal that is due to the kind of file into a description.
func withheld(file string, err error) (*sdk.ResourceContents, error) {
	reasons := []string{problem.NotAFile, problem.PathSensitive, problem.PathOutside, problem.Unsupported, problem.LimitExceeded}
	if p := problem.Of(err); p == nil || p.Retryable || !slices.Contains(reasons, p.Reason) {
		return nil, err
	}
	return asText("[not shown: "+file+". "+describe(err, nil).String()+"]", nil)
}

// wholeOutput reads a stored result up to maxResource.
func wholeOutput(ctx context.Context, c Outputs, ref string) (string, error) {
	var out strings.Builder
	for from := uint64(0); ; {
		res, err := c.ReadOutput(ctx, connect.NewRequest(&skerryv1.ReadOutputRequest{Ref: ref, CharOffset: &from}))
		if err != nil {
			return "", err
		}
		if out.WriteString(res.Msg.Text); out.Len() > maxResource && res.Msg.NextCharOffset > 0 {
			return out.String() + fmt.Sprintf("\n[truncated at character %d; continue with %s]", res.Msg.NextCharOffset, toolOutputName), nil
		}
		if from = res.Msg.NextCharOffset; from == 0 {
			return out.String(), nil
		}
	}
}

// inboxPage gives what follows a cursor, which acknowledges what it names.
func inboxPage(ctx context.Context, c Inbox, cursor string) (string, error) {
	req := &skerryv1.ReadInboxRequest{}
	if cursor != "" {
		after, err := strconv.ParseUint(cursor, 10, 64)
		if err != nil {
			return "", problem.Invalid("after", "use nextCursor from an earlier response", "%q is not a cursor", cursor)
		}
		req.After = after
	}
	res, err := c.ReadInbox(ctx, connect.NewRequest(req))
	if err != nil {
		return "", err
	}
	b, err := wire.MarshalJSON(res.Msg)
	return string(b), err
}

// fileLink links to a file of the workspace.
func fileLink(path string) *sdk.ResourceLink {
	return &sdk.ResourceLink{URI: filesURI + (&url.URL{Path: path}).EscapedPath(), Name: path}
}

// knowsLinks reports whether a client can read results that have links.
func knowsLinks(s *sdk.ServerSession) bool {
	p := s.InitializeParams()
	return p == nil || p.ProtocolVersion >= linksSince
}
