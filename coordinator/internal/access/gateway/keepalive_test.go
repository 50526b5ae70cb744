package gateway

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

type recordedStream struct {
	connect.StreamingHandlerConn
	sent []proto.Message
}

func (s *recordedStream) Send(message any) error {
	s.sent = append(s.sent, message.(proto.Message))
	return nil
}

func TestKeepAliveChangesNothingForTheClient(t *testing.T) {
	type logs = skerryv1.FollowExecutionLogsResponse
	for name, tt := range map[string]struct{ last, filler proto.Message }{
		"output":             {&logs{NextCursor: 7, DroppedBytes: 3, Problem: "full"}, &logs{NextCursor: 7}},
		"ended output":       {&logs{End: true}, nil},
		"inbox":              {&skerryv1.WatchInboxResponse{Entries: []*skerryv1.InboxEntry{{Seq: 4}}, NextCursor: 4}, &skerryv1.WatchInboxResponse{NextCursor: 4}},
		"a port":             {&skerryv1.PortForwardResponse{Data: []byte("x")}, &skerryv1.PortForwardResponse{}},
		"a half-closed port": {&skerryv1.PortForwardResponse{End: true}, nil},
		"a download":         {&skerryv1.DownloadFileResponse{}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stream, want := &recordedStream{}, []proto.Message{tt.last}
				if tt.filler != nil {
					want = append(want, tt.filler, tt.filler)
				}
				err := KeepAlive{Interval: 2 * time.Second}.WrapStreamingHandler(func(_ context.Context, conn connect.StreamingHandlerConn) error {
					defer time.Sleep(5 * time.Second)
					return conn.Send(tt.last)
				})(t.Context(), stream)
				time.Sleep(time.Minute) // nothing may follow the handler's return
				if err != nil || !slices.EqualFunc(stream.sent, want, proto.Equal) {
					t.Errorf("sent %v, %v; want %v", stream.sent, err, want)
				}
			})
		})
	}
}
