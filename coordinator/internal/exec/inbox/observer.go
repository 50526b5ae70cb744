package inbox

import (
	"net/http"

	"skerry.internal/internal/api/origin"
)

// IgnoreObservers keeps the console's calls from marking completions as seen. A person
// reads those responses, so the agent still needs its inbox entry.
func IgnoreObservers(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if origin.Read(r.Header).Via == origin.Console {
			r = r.WithContext(DeferSeen(r.Context(), func(string) {}))
		}
		next.ServeHTTP(w, r)
	})
}
