package memory

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

const maxFile = 128 << 20

// snapshot reads one committed state of the workspace.
type snapshot struct {
	files  skerryv1connect.FileServiceClient
	digest string
}

func head(ctx context.Context, api *client.Client) (snapshot, error) {
	res, err := api.Files.ListFiles(ctx, connect.NewRequest(&skerryv1.ListFilesRequest{Limit: 1, Live: new(false)}))
	if err != nil {
		return snapshot{}, err
	}
	return snapshot{api.Files, res.Msg.Snapshot}, nil
}

// list returns the regular files that match. A missing directory has none.
func (s snapshot) list(ctx context.Context, dir, glob string) (all []*skerryv1.FileInfo, _ error) {
	req := &skerryv1.ListFilesRequest{Path: dir, Glob: glob, Snapshot: s.digest, Live: new(false)}
	for {
		res, err := s.files.ListFiles(ctx, connect.NewRequest(req))
		if p := problem.Of(err); p.GetField() == "path" && (p.Reason == problem.NotFound || p.Reason == problem.NotAFile) {
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		all = append(all, slices.DeleteFunc(res.Msg.Files, func(f *skerryv1.FileInfo) bool { return f.Type != "file" })...)
		if req.PageToken = res.Msg.NextPageToken; req.PageToken == "" {
			return all, nil
		}
	}
}

// text returns a file as UTF-8 with LF line endings.
func (s snapshot) text(ctx context.Context, f *skerryv1.FileInfo) (string, error) {
	if f.Size > maxFile {
		return "", problem.Limit("", "128 MiB per file", fmt.Sprintf("split %q", f.Path))
	}
	stream, err := s.files.DownloadFile(ctx, connect.NewRequest(&skerryv1.DownloadFileRequest{Path: "./" + f.Path, Snapshot: s.digest}))
	if err != nil {
		return "", err
	}
	defer func() { _ = stream.Close() }()
	var raw strings.Builder
	for stream.Receive() {
		raw.Write(stream.Msg().GetData())
	}
	text := strings.ReplaceAll(strings.TrimPrefix(raw.String(), "\uFEFF"), "\r\n", "\n")
	if stream.Err() != nil || utf8.ValidString(text) && !strings.ContainsAny(text, "\r\x00") {
		return text, stream.Err()
	}
	return s.decoded(ctx, f.Path)
}

// decoded is slower than a download, but the runner converts the text.
func (s snapshot) decoded(ctx context.Context, path string) (string, error) {
	var text strings.Builder
	for offset := uint64(1); offset > 0; {
		res, err := s.files.ReadFile(ctx, connect.NewRequest(&skerryv1.ReadFileRequest{Path: "./" + path, Snapshot: s.digest, Offset: offset}))
		if err != nil {
			return "", err
		}
		text.WriteString(strings.TrimSuffix(res.Msg.Text, "\n") + "\n")
		offset = res.Msg.NextOffset
	}
	return text.String(), nil
}

// excerpt returns up to most characters, around the first match of query if there is one.
func excerpt(text, query string, most int) (_ string, found bool) {
	before, _, found := strings.Cut(strings.ToLower(text), strings.ToLower(query))
	if len(text) <= most {
		return text, found
	}
	runes, start := []rune(text), 0
	if found {
		start = max(0, min(utf8.RuneCountInString(before)-most/4, len(runes)-most))
	}
	return string(runes[start:min(len(runes), start+most)]), found
}

func checkQuery(query string) error {
	if strings.TrimSpace(query) == "" {
		return problem.Invalid("query", "give the text to find", "is empty")
	}
	return nil
}
