package execlog

import (
	"bytes"
	"testing"
	"time"

	"skerry.internal/sandbox/supervisor/internal/wire"
)

func TestAnAppenderKeepsItsLimitsAcrossRestarts(t *testing.T) {
	const restarts, frames, frame = 20, 10, 100
	dir, limits := t.TempDir(), wire.LogLimits{HeadBytes: 1000, TailBytes: 2000, SegmentBytes: 500}
	for i := range restarts {
		a, err := Append(dir, limits)
		if err != nil || a.Size() != uint64(i*frames*frame) {
			t.Fatalf("start %d: %v, %v", i, a, err)
		}
		for range frames {
			a.Write(Stdout, bytes.Repeat([]byte{byte('a' + i)}, frame), time.Now())
		}
		if page, _ := OpenLog(dir).ReadAt(a.Size(), 0); page.EOF {
			t.Fatal("the log has ended")
		}
		if err := a.Close(i == restarts-1); err != nil {
			t.Fatal(err)
		}
	}
	page, err := OpenLog(dir).ReadAt(0, 0)
	kept := int64(page.Next - page.Dropped)
	if err != nil || !page.EOF || page.Next != restarts*frames*frame || kept < limits.TailBytes || kept > limits.HeadBytes+limits.TailBytes+3*limits.SegmentBytes {
		t.Fatalf("%d of %d bytes are kept, end %v: %v", kept, page.Next, page.EOF, err)
	}
	if first, last := page.Records[0].Data[0], page.Records[len(page.Records)-1].Data[0]; first != 'a' || last != 'a'+restarts-1 {
		t.Errorf("from %c to %c", first, last)
	}
}
