package imagebuild

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"connectrpc.com/connect"

	"skerry.internal/internal/api/buildrecord"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func FuzzLogFitsInARecord(f *testing.F) {
	for _, seed := range []string{"\n", "a\n", "\x00<\xff", strings.Repeat("\x01", 5000) + "\n", strings.Repeat("\u20ac", 400) + "\n"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var l Log
		for range 9000 {
			_, _ = l.Write(data)
		}
		for range 200 {
			l.Info(string(data))
		}
		before := l.settled()
		l.Warn("last")
		all, size := l.Lines(), 0
		for _, line := range all {
			size += buildrecord.Size(line)
			if len(line.Text) > buildrecord.MaxLine || !utf8.ValidString(line.Text) {
				t.Fatalf("a runner would refuse %q", line.Text)
			}
		}
		if size > buildrecord.MaxLog || all[len(all)-1].Text != "last" || !slices.Equal(all[:len(before)], before) {
			t.Errorf("%d bytes in %d lines", size, len(all))
		}
	})
}

func TestALongLogShowsItsStepsAndTheLastOfAProgressBar(t *testing.T) {
	var l Log
	_, _ = l.Write([]byte(strings.Repeat("downloading\r", 200) + "FATAL\r"))
	_, _ = l.Write([]byte("\n" + strings.Repeat("x\n", 10000)))
	l.Info("RUN second")
	lines := l.settled()
	if last := lines[len(lines)-2:]; lines[0].Text != "FATAL" || last[0].Kind != buildrecord.Warn || last[1].Text != "RUN second" {
		t.Errorf("%v ... %v", lines[0], last)
	}
}

// leasedBuild loses its responses until a time, and fails when its lease ends.
type leasedBuild struct {
	skerryv1connect.BuildServiceClient
	renewed, until time.Time
	lines          []*skerryv1.BuildLine
}

func (b *leasedBuild) UpdateBuild(_ context.Context, req *connect.Request[skerryv1.UpdateBuildRequest]) (*connect.Response[skerryv1.UpdateBuildResponse], error) {
	if time.Since(b.renewed) > buildrecord.Lease {
		return connect.NewResponse(&skerryv1.UpdateBuildResponse{Build: &skerryv1.Build{State: skerryv1.StateFailed}}), nil
	}
	b.renewed = time.Now()
	b.lines = append(b.lines[:req.Msg.Position], req.Msg.Lines...)
	if time.Now().Before(b.until) {
		return nil, problem.Connect(problem.New(connect.CodeUnavailable, problem.OutcomeUnknown, "", "the link broke"))
	}
	return connect.NewResponse(&skerryv1.UpdateBuildResponse{}), nil
}

func TestRecordOutlastsOnlyAShortOutage(t *testing.T) {
	for outage, survives := range map[time.Duration]bool{0: true, 20 * time.Second: true, time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			b := &leasedBuild{renewed: time.Now(), until: time.Now().Add(outage)}
			r := NewRecord(b)
			var lost error
			stop := r.Keep(t.Context(), func(err error) { lost = err })
			r.Info("a silent step")
			time.Sleep(5 * time.Minute)
			_, _ = r.Write([]byte("no newline"))
			stop()
			err := r.Finish(t.Context(), &skerryv1.BuildResult{ImageId: "sha256:1"})
			if (lost == nil) != survives || (err == nil) != survives || survives && len(b.lines) != 2 {
				t.Errorf("outage of %v: lost %v, finished with %v, lines %v", outage, lost, err, b.lines)
			}
		})
	}
}
