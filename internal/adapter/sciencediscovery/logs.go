package sciencediscovery

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"strconv"
	"unicode/utf8"

	"skerry.internal/client"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const (
	chunkBytes = 4096
	pageChunks = 4
)

// chunk's cursor is the byte offset of its end, so that paging needs no state.
type chunk struct {
	Cursor uint64 `json:"cursor"`
	Stream string `json:"stream"`
	Text   string `json:"text"`
}

func (s *executions) logs(r *http.Request, x run) (any, error) {
	cursor, err := strconv.ParseUint(cmp.Or(r.URL.Query().Get("cursor"), "0"), 10, 63)
	if err != nil {
		return nil, errors.New("cursor: must be a non-negative integer")
	}
	page := &skerryv1.ReadExecutionLogsResponse{}
	if x.Execution != "" {
		api, err := s.agents.at(r.Context(), x.Slot)
		if err == nil {
			page, err = call(r.Context(), api.Executions.ReadExecutionLogs, &skerryv1.ReadExecutionLogsRequest{ExecutionId: x.Execution, Cursor: cursor, MaxBytes: (pageChunks + 1) * chunkBytes})
		}
		if err != nil {
			return nil, err
		}
	}
	all := chunksOf(page)
	shown := all[:min(len(all), pageChunks)]
	if len(shown) > 0 {
		cursor = shown[len(shown)-1].Cursor
	} else if len(page.Records) == 0 {
		cursor = max(cursor, page.NextCursor)
	}
	more := len(all) > pageChunks || skerryv1.Terminal(page.State) && !page.End
	return object{"chunks": list(shown), "nextCursor": cursor, "truncated": more, "retentionTruncated": page.DroppedBytes > 0}, nil
}

// chunksOf joins adjacent records and splits them between characters. An
// incomplete last character is left for the next page.
func chunksOf(page *skerryv1.ReadExecutionLogsResponse) (chunks []chunk) {
	for rest := page.Records; len(rest) > 0; {
		at, stream := rest[0].Cursor, rest[0].Stream
		var data []byte
		for len(rest) > 0 && rest[0].Stream == stream && rest[0].Cursor == at+uint64(len(data)) {
			data, rest = append(data, rest[0].Data...), rest[1:]
		}
		if len(rest) == 0 && !page.End {
			data = wholeRunes(data)
		}
		for len(data) > 0 {
			text := data
			if len(text) > chunkBytes {
				text = wholeRunes(text[:chunkBytes])
			}
			at, data = at+uint64(len(text)), data[len(text):]
			chunks = append(chunks, chunk{at, stream, string(text)})
		}
	}
	return chunks
}

func wholeRunes(data []byte) []byte {
	for i := max(0, len(data)-utf8.UTFMax+1); i < len(data); i++ {
		if !utf8.FullRune(data[i:]) {
			return data[:i]
		}
	}
	return data
}

type output struct {
	Stdout    string `json:"stdout"`
	Stderr    string `json:"stderr"`
	Truncated bool   `json:"truncated"`
}

// readOutput returns the first limit bytes of the retained output.
func readOutput(ctx context.Context, api *client.Client, e *skerryv1.Execution, limit uint64) (out output, err error) {
	streams := map[string][]byte{}
	for req, more := (&skerryv1.ReadExecutionLogsRequest{ExecutionId: e.Id, MaxBytes: 1 << 20}), true; more; {
		page, err := call(ctx, api.Executions.ReadExecutionLogs, req)
		if err != nil {
			return out, err
		}
		for _, r := range page.Records {
			n := min(limit, uint64(len(r.Data)))
			streams[r.Stream], limit = append(streams[r.Stream], r.Data[:n]...), limit-n
			out.Truncated = out.Truncated || n < uint64(len(r.Data))
		}
		out.Truncated = out.Truncated || page.DroppedBytes > 0
		more = !page.End && page.NextCursor > req.Cursor && (limit > 0 || !out.Truncated)
		req.Cursor = page.NextCursor
	}
	out.Stdout, out.Stderr = string(streams["stdout"]), string(streams["stderr"])
	return out, nil
}
