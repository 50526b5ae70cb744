package consensus

import (
	"context"
	"io"
	"log/slog"

	"github.com/hashicorp/go-hclog"
)

// RaftLogger sends what the Raft library logs to logger.
func RaftLogger(logger *slog.Logger) hclog.Logger { return raftLoggerTo(&slogSink{logger: logger}) }

func raftLoggerTo(sink *slogSink) hclog.Logger {
	intercept := hclog.NewInterceptLogger(&hclog.LoggerOptions{Name: "raft", Output: io.Discard, Level: hclog.Off})
	intercept.RegisterSink(sink)
	return intercept
}

type slogSink struct {
	logger *slog.Logger
	// lacks is told the index of each entry that a leader sends in the place of one
	// that should be here and is not; nil: nobody is. The library only logs it, and
	// refuses what comes until it is mended, which nothing does.
	lacks func(index uint64)
}

// lacksEntry is what the library says then.
const lacksEntry = "failed to get log entry"

// expected are errors of the library that come with each stop of a peer, or with
// a restored snapshot, which leaves a gap in the log.
var expected = map[string]bool{"failed to decode incoming command": true, "failed to get log": true}

// Accept implements hclog.SinkAdapter. The library's info is our debug and its
// warnings our info: it warns of each election, that of every start included.
func (s *slogSink) Accept(name string, level hclog.Level, msg string, args ...any) {
	if index, ok := lacking(msg, args); ok && s.lacks != nil {
		s.lacks(index)
	}
	to := slog.LevelDebug
	switch {
	case level >= hclog.Error && expected[msg]:
		to = slog.LevelInfo
	case level >= hclog.Error:
		to = slog.LevelError
	case level == hclog.Warn:
		to = slog.LevelInfo
	}
	s.logger.Log(context.Background(), to, msg, append([]any{"part", name}, args...)...)
}

func lacking(msg string, args []any) (uint64, bool) {
	if msg != lacksEntry || len(args) < 2 || args[0] != "index" {
		return 0, false
	}
	index, ok := args[1].(uint64)
	return index, ok
}
