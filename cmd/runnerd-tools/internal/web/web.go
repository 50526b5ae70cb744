// Package web implements http_request, web_fetch, web_search and the webhook of notify.
// Each is a separate worker, so a URL that an agent chooses cannot reach the
// hosts or keys of the operator's services.
//
// The caches of web_search and web_fetch each belong to one workspace. The results of http_request are
// never cached. A search provider that responds with HTTP 429 and a long delay is skipped for that
// delay, up to an hour.
package web

import (
	"context"
	"time"

	"skerry.internal/proto/problem"
)

const (
	maxBody      = 1 << 20
	cacheEntries = 128
)

func withTimeLimit(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, 30*time.Second, problem.Limit("url", "30 s", "the server is slow and may have received the request; try again later"))
}
