package mcp

import (
	"context"
	"fmt"
	"net/url"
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

	// maxResource bounds one, in bytes: a client gets it whole.
	maxResource = 64 << 10
	// linkedFiles is how many files a result links to.
	linkedFiles = 10
	// linksSince is the version of the protocol whose clients know links.
	linksSince = "2025-06-18"
)

// addResources offers files, stored results and the inbox.
func addResources(s *sdk.Server, c Clients, redact *redactor) {
	offer := func(template, name, description, mime string, read func(ctx context.Context, rest string) (string, error)) {
		prefix, _, _ := strings.Cut(template, "{")
		s.AddResourceTemplate(&sdk.ResourceTemplate{URITemplate: template, Name: name, Description: description, MIMEType: mime}, resource(redact, prefix, mime, read))
	}
	offer(filesURI+"{+path}", "file", "A text file in the workspace's last committed snapshot, at most 64 KiB.", "text/plain", func(ctx context.Context, rest string) (string, error) {
		return wholeFile(ctx, c.Files, rest)
	})
	if c.Outputs != nil {
		offer(outputsURI+"{ref}", "stored result", "A long result of an earlier call, by its ref.", "text/plain", func(ctx context.Context, rest string) (string, error) {
			return wholeOutput(ctx, c.Outputs, rest)
		})
	}
	if c.Inbox != nil {
		inbox := func(ctx context.Context, rest string) (string, error) { return inboxPage(ctx, c.Inbox, rest) }
		const entries = "Finished executions that you have not seen, due timers and finished transfers, as JSON."
		s.AddResource(&sdk.Resource{URI: inboxURI, Name: "inbox", MIMEType: "application/json",
			Description: entries + " Subscribe to be notified of new entries."}, resource(redact, inboxURI, "application/json", inbox))
		offer(inboxURI+"/{after}", "inbox after a cursor", entries+" Reading it acknowledges all entries up to and including the cursor.", "application/json", inbox)
	}
}

// resource makes a handler of a function that gives a text by what follows a prefix.
func resource(redact *redactor, prefix, mime string, read func(ctx context.Context, rest string) (string, error)) sdk.ResourceHandler {
	return func(ctx context.Context, req *sdk.ReadResourceRequest) (*sdk.ReadResourceResult, error) {
		redact := redact.of(ctx)
		rest, err := url.PathUnescape(strings.TrimPrefix(req.Params.URI, prefix))
		if err != nil {
			return nil, sdk.ResourceNotFoundError(req.Params.URI)
		}
		text, err := read(ctx, rest)
		if p := problem.Of(err); p != nil && p.Reason == problem.NotFound {
			return nil, sdk.ResourceNotFoundError(req.Params.URI)
		}
		if err != nil {
			return nil, &jsonrpc.Error{Code: jsonrpc.CodeInvalidParams, Message: redact.text(describe(err, nil).String())}
		}
		return &sdk.ReadResourceResult{Contents: []*sdk.ResourceContents{{URI: req.Params.URI, MIMEType: mime, Text: redact.text(text)}}}, nil
	}
}

func tooLarge(what, remedy string) error {
	return problem.Limit("uri", "65536 bytes", remedy).Because(fmt.Errorf("%s exceeds the size limit for resources", what))
}

// wholeFile reads all pages of a text file, of one snapshot.
func wholeFile(ctx context.Context, c Files, path string) (string, error) {
	var out strings.Builder
	snapshot := ""
	for offset := uint64(1); ; {
		res, err := c.ReadFile(ctx, connect.NewRequest(&skerryv1.ReadFileRequest{Path: path, Offset: offset, Snapshot: snapshot, Live: new(false)}))
		switch {
		case err != nil:
			return "", err
		case res.Msg.GetFile().GetSize() > maxResource, res.Msg.OmittedBytes > 0:
			return "", tooLarge("the file", "read it in pages with the tool read_file")
		case res.Msg.Binary:
			return "", problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "process it with run_shell", "the file is binary (%s)", res.Msg.MediaType)
		}
		out.WriteString(res.Msg.Text)
		snapshot = res.Msg.Snapshot
		if offset = res.Msg.NextOffset; offset == 0 {
			return out.String(), nil
		}
	}
}

// wholeOutput reads all pages of a stored result.
func wholeOutput(ctx context.Context, c Outputs, ref string) (string, error) {
	var out strings.Builder
	for from := uint64(0); ; {
		res, err := c.ReadOutput(ctx, connect.NewRequest(&skerryv1.ReadOutputRequest{Ref: ref, CharOffset: &from}))
		if err != nil {
			return "", err
		}
		if out.WriteString(res.Msg.Text); out.Len() > maxResource {
			return "", tooLarge("the result", "read it in pages with the tool "+toolOutputName)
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
