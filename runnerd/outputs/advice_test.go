package outputs

import (
	"strings"
	"testing"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestAdviceAfter64And96KiB(t *testing.T) {
	s := open(t)
	ref := save(t, s, "ann", strings.Repeat("x", 200<<10), time.Now())
	for _, c := range []struct {
		offset uint64
		limit  uint32
		want   string
	}{{0, 32 << 10, ""}, {1, 32<<10 - 1, ""}, {2, 1, "small range"}, {3, 32<<10 - 1, "small range"}, {4, 1, "stop paging"}, {0, 32 << 10, "same part"}} {
		got, err := s.Read("ann", &skerryv1.ReadOutputRequest{Ref: ref, CharOffset: &c.offset, CharLimit: c.limit})
		if err != nil || !strings.Contains(got.Advice, c.want) || c.want == "" && got.Advice != "" {
			t.Errorf("%v: %q, %v", c, got.GetAdvice(), err)
		}
	}
}
