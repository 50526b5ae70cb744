package inbox

import (
	"net/http"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// IgnoreObservers keeps calls with HeaderObserver from marking completions as seen.
func IgnoreObservers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get(skerryv1.HeaderObserver) != "" {
			r = r.WithContext(DeferSeen(r.Context(), func(string) {}))
		}
		next.ServeHTTP(w, r)
	})
}
