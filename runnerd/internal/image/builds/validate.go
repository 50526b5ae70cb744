package builds

import (
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Limits in bytes.
const (
	maxRecord = 32 << 10
	maxName   = 256
)

var kinds = []string{buildrecord.Output, buildrecord.Info, buildrecord.Warn, buildrecord.Error}

func checkSize(b *skerryv1.Build, builder string) error {
	switch {
	case len(builder) > maxName:
		return problem.Limit("builder", "256 bytes", "shorten it")
	case proto.Size(b) > maxRecord:
		return problem.Limit("labels", "32 KiB with the names", "send fewer")
	}
	return nil
}

func checkUpdate(req *skerryv1.UpdateBuildRequest) error {
	for _, line := range req.GetLines() {
		if !slices.Contains(kinds, line.GetKind()) {
			return problem.Invalid("lines.kind", "use output, info, warn or error", "%.64q is not a kind of line", line.GetKind())
		}
		if len(line.GetText()) > buildrecord.MaxLine {
			return problem.Limit("lines.text", "1000 bytes", "shorten or split the line")
		}
	}
	switch result := req.GetResult(); {
	case req.GetBuilder() == "":
		return problem.Invalid("builder", "send the same random text with each update", "is empty")
	case result != nil && (result.GetImageId() == "") == (result.GetError() == ""):
		return problem.Invalid("result", "set exactly one of them", "needs imageId or error")
	case len(result.GetError()) > buildrecord.MaxError:
		return problem.Limit("result.error", "4 KiB", "shorten it")
	case len(strings.Join(result.GetEmulated(), " ")) > maxName:
		return problem.Limit("result.emulated", "256 bytes", "list each architecture once")
	case len(result.GetImageId()) > maxName || len(result.GetStep()) > maxName:
		return problem.Limit("result", "256 bytes for imageId or step", "shorten it")
	}
	return nil
}
