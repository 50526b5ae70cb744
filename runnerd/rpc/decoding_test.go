package rpc

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"

	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

func TestI10CostlyCallsWaitOnlyForTheirFamily(t *testing.T) {
	for path, limit := range map[string]int{
		skerryv1connect.ContentServiceDownloadInstanceRootProcedure:  16,
		skerryv1connect.ContentServiceListInstanceProcessesProcedure: 4,
	} {
		synctest.Test(t, func(t *testing.T) {
			var mu sync.Mutex
			inside := map[string]int{}
			handler := byFamily(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				mu.Lock()
				inside[r.Header.Get(skerryv1.HeaderFamily)]++
				mu.Unlock()
				<-r.Context().Done()
			}))
			ctx, leave := context.WithCancel(t.Context())
			for family, calls := range map[string]int{"ann": 100, "bob": 1} {
				for range calls {
					r := httptest.NewRequestWithContext(ctx, http.MethodPost, path, nil)
					r.Header.Set(skerryv1.HeaderFamily, family)
					go handler.ServeHTTP(httptest.NewRecorder(), r)
				}
			}
			synctest.Wait()
			if !maps.Equal(inside, map[string]int{"ann": limit, "bob": 1}) {
				t.Errorf("%s: %v are in flight", path, inside)
			}
			leave()
			synctest.Wait()
			if held := costlyCalls[path].Held(); held != 0 {
				t.Errorf("%s: %d are held after their callers have left", path, held)
			}
		})
	}
}
