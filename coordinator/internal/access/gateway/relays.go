package gateway

import (
	"context"
	"io"
	"sync"
	"time"

	"skerry.internal/coordinator/internal/base/task"
)

const relaysPoll = 250 * time.Millisecond

// cutOthers ends the calls that went to any other coordinator.
func (s *Proxy) cutOthers(endpoint string) {
	for _, other := range s.relayed.Keys() {
		if other != endpoint {
			for _, cancel := range s.relayed.Of(other) {
				(*cancel)(errLeaderChanged)
			}
		}
	}
}

// FollowLeader ends calls and links that were passed on to a coordinator which
// was deposed and may not know that: their callers find the present leader.
func (s *Proxy) FollowLeader(ctx context.Context) {
	known, since := "", time.Now()
	task.Every(ctx, relaysPoll, func() {
		now := time.Now()
		endpoint := s.Leadership.LeaderEndpoint()
		if endpoint == "" {
			return
		}
		if endpoint != known {
			known, since = endpoint, now
		}
		if now.Sub(since) >= deposedGrace {
			s.cutOthers(endpoint)
		}
	})
}

// withEnd calls end when the body is closed. A body that is both ways of an
// upgraded connection stays so.
func withEnd(body io.ReadCloser, end func()) io.ReadCloser {
	ending := endingBody{body, sync.OnceFunc(end)}
	if both, ok := body.(io.ReadWriteCloser); ok {
		return struct {
			endingBody
			io.Writer
		}{ending, both}
	}
	return ending
}

type endingBody struct {
	io.ReadCloser
	end func()
}

// Close implements io.Closer. The call ends first: a transport waits in Close
// for what is still being sent, and a caller whose stream the leader has ended may
// leave its own side open for ever.
func (b endingBody) Close() error {
	b.end()
	return b.ReadCloser.Close()
}
