package rpc

import (
	"context"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/workspace"
)

const (
	grepLimit = 100
	globLimit = 200
	maxFound  = 1000
	// grepTime is how long one call searches on.
	grepTime = 20 * time.Second
)

// GrepFiles implements FileService.
func (s files) GrepFiles(ctx context.Context, req *connect.Request[skerryv1.GrepFilesRequest]) (*connect.Response[skerryv1.GrepFilesResponse], error) {
	m := req.Msg
	grep := workspace.Grep{Path: m.Path, Within: grepTime, SkipIgnored: m.GetSkipIgnored()}
	var err error
	if grep.Limit, err = limited("limit", m.Limit, grepLimit, maxFound); err != nil {
		return nil, err
	}
	if grep.Pattern, err = workspace.ParsePattern(m.Pattern, m.Regex, m.CaseSensitive); err != nil {
		return nil, err
	}
	if m.Glob != "" {
		if grep.Glob, err = workspace.ParseGlob("glob", m.Glob); err != nil {
			return nil, err
		}
	}
	v, err := s.viewAt(ctx, req.Header(), m, m.PageToken, &grep.Path)
	if err != nil {
		return nil, err
	}
	if grep.After, err = parseGrepPlace(v.after); err != nil {
		return nil, err
	}
	grep.Encoding = m.Encoding
	page, err := v.Grep(ctx, grep)
	if err != nil {
		return nil, v.explain(err)
	}
	for _, match := range page.Matches {
		match.Path = v.located(match.Path)
	}
	out := &skerryv1.GrepFilesResponse{Matches: page.Matches, Snapshot: v.Digest(), RunningExecutions: v.running, SearchedFiles: page.Searched, BinaryFiles: page.Binary}
	if next := page.Next; next != nil {
		out.NextPageToken = pageTokenAt(v.Digest(), next.Path+"\x00"+strconv.FormatUint(next.Line, 10))
	}
	return connect.NewResponse(out), nil
}

// parseGrepPlace reads what a page token has of a place: no path has a NUL.
func parseGrepPlace(after string) (workspace.GrepPlace, error) {
	if after == "" {
		return workspace.GrepPlace{}, nil
	}
	path, digits, _ := strings.Cut(after, "\x00")
	line, err := strconv.ParseUint(digits, 10, 64)
	if err != nil {
		return workspace.GrepPlace{}, problem.Invalid("pageToken", "pass nextPageToken unchanged", "is not valid")
	}
	return workspace.GrepPlace{Path: path, Line: line}, nil
}

// GlobFiles implements FileService.
func (s files) GlobFiles(ctx context.Context, req *connect.Request[skerryv1.GlobFilesRequest]) (*connect.Response[skerryv1.GlobFilesResponse], error) {
	limit, err := limited("limit", req.Msg.Limit, globLimit, maxFound)
	if err != nil {
		return nil, err
	}
	if req.Msg.Pattern == "" {
		return nil, problem.Invalid("pattern", "give a pattern, such as **/*.csv", "is empty")
	}
	glob, err := workspace.ParseGlob("pattern", req.Msg.Pattern)
	if err != nil {
		return nil, err
	}
	v, err := s.viewAt(ctx, req.Header(), req.Msg, "", &req.Msg.Path)
	if err != nil {
		return nil, err
	}
	find := v.GlobFiles
	if req.Msg.GetSkipIgnored() {
		find = v.GlobUnignored
	}
	found, total, err := find(ctx, req.Msg.Path, glob, limit)
	if err != nil {
		return nil, v.explain(err)
	}
	v.locate(found...)
	return connect.NewResponse(&skerryv1.GlobFilesResponse{Files: found, Total: total, Snapshot: v.Digest(), RunningExecutions: v.running}), nil
}
