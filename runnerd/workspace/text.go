package workspace

import (
	"context"
	"io"

	"skerry.internal/cas"
	"skerry.internal/internal/filetools/textform"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Limits of one page of text.
const (
	MaxPageLines = 2000
	MaxPageBytes = textform.PageBytes
)

const sniffBytes = 8 << 10

// ReadText gives one page of a text file as ReadPage does.
func (v *View) ReadText(ctx context.Context, path string, offset uint64, limit int) (*skerryv1.ReadFileResponse, error) {
	return v.Read(ctx, &skerryv1.ReadFileRequest{Path: path, Offset: offset, Limit: uint32(limit)})
}

// ReadPage gives one page of a text file: lines from offset (1-based), at most
// limit lines and MaxPageBytes. A line longer than the page is cut and what was
// left out counted. A binary file gives its media type alone.
func ReadPage(ctx context.Context, file *cas.File, offset uint64, limit int) (*skerryv1.ReadFileResponse, error) {
	return readPage(ctx, file, &skerryv1.ReadFileRequest{Offset: offset, Limit: uint32(limit)})
}

func readPage(ctx context.Context, file Content, req *skerryv1.ReadFileRequest) (*skerryv1.ReadFileResponse, error) {
	_, growing := file.(liveFile)
	return textform.Page(contextReader{ctx, file}, file, growing, req)
}

// Sniff tells a file's media type by its first bytes, and whether it is text.
func Sniff(file *cas.File) (mediaType string, text bool, err error) {
	d := textform.Decoder{Growing: true}
	if err := d.Learn(io.NewSectionReader(file, 0, sniffBytes)); err != nil {
		return "", false, err
	}
	mediaType, err = textform.MediaType(file, d.Form)
	return mediaType, !d.Binary, err
}
