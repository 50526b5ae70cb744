package console

import (
	"embed"
	"log/slog"
	"net/http"
	"strings"
	"time"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Path is the URL prefix of the console.
const Path = "/ui/"

const (
	pagePolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
		"form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
	maxForm     = 16 << 10
	formTimeout = 10 * time.Second
)

//go:embed assets
var assets embed.FS

type console struct {
	api      *api
	sessions *sessions
	log      *slog.Logger
}

// page loads the data of a template.
type page func(v *visit) (data any, err error)

// New returns the handler of Path. calls serves the API, including its authentication.
func New(calls http.Handler, log *slog.Logger) http.Handler {
	c := &console{api: newAPI(calls), sessions: newSessions(), log: log}
	mux := http.NewServeMux()
	for pattern, p := range map[string]struct {
		template string
		load     page
	}{
		"fleet":             {"fleet", fleetPage},
		"runners/{name}":    {"runner", runnerPage},
		"devices":           {"devices", devicesPage},
		"pools":             {"pools", poolsPage},
		"queue":             {"queue", queuePage},
		"queue/{id}":        {"queued", queuedPage},
		"faults":            {"faults", faultsPage},
		"instances":         {"instances", instancesPage},
		"images":            {"images", imagesPage},
		"agents":            {"agents", agentsPage},
		"agents/{name}":     {"agent", agentPage},
		"tokens":            {"tokens", tokensPage},
		"workspaces":        {"workspaces", workspacesPage},
		"transfers":         {"transfers", transfersPage},
		"usage":             {"usage", usagePage},
		"audit":             {"audit", auditPage},
		"approvals":         {"approvals", approvalsPage},
		"executions":        {"executions", executionsPage},
		"executions/{id}":   {"execution", executionPage},
		"files":             {"files", filesPage},
		"file":              {"file", filePage},
		"history":           {"history", historyPage},
		"changes":           {"changes", changesPage},
		"diff":              {"diff", diffPage},
		"artifacts":         {"artifacts", artifactsPage},
		"artifacts/{id}":    {"artifact", artifactPage},
		"environments":      {"environments", environmentsPage},
		"environments/{id}": {"environment", environmentPage},
		"progress":          {"progress", progressPage},
	} {
		mux.Handle("GET "+Path+pattern, c.signedIn(c.show(p.template, p.load)))
	}
	for pattern, act := range actions {
		mux.Handle("POST "+Path+pattern, c.signedIn(perform(act)))
	}
	mux.Handle("GET "+Path+"{$}", c.signedIn(home))
	mux.Handle("GET "+Path+"executions/{id}/log", c.signedIn(streamLog))
	mux.Handle("GET "+Path+"usage.csv", c.signedIn(usageCSV))
	mux.Handle("GET "+Path+"raw", c.signedIn(rawFile))
	mux.Handle("GET "+Path+"artifacts/{id}/raw", c.signedIn(rawArtifact))
	mux.Handle("GET "+Path, c.signedIn(noSuchPage))
	mux.HandleFunc("GET "+Path+"login", c.loginForm)
	mux.HandleFunc("POST "+Path+"login", c.login)
	mux.HandleFunc("POST "+Path+"logout", c.logout)
	mux.Handle("GET "+Path+"assets/{file}", http.StripPrefix(Path, http.FileServerFS(assets)))
	return guard(http.NewCrossOriginProtection().Handler(mux))
}

// guard sets the security headers and limits forms.
func guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", pagePolicy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "same-origin")
		h.Set("Cross-Origin-Opener-Policy", "same-origin")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		if r.Method == http.MethodPost {
			deadline := http.NewResponseController(w).SetReadDeadline
			_ = deadline(time.Now().Add(formTimeout))
			r.Body = http.MaxBytesReader(w, r.Body, maxForm)
			if err := r.ParseForm(); err != nil {
				http.Error(w, "the form is incomplete or over the limit of 16 KiB", http.StatusBadRequest)
				return
			}
			_ = deadline(time.Time{})
		}
		next.ServeHTTP(w, r)
	})
}

func home(w http.ResponseWriter, v *visit) error {
	first := "executions"
	if v.Token.GetRole() == skerryv1.RoleAdmin {
		first = "fleet"
	}
	http.Redirect(w, v.Request, Path+first, http.StatusSeeOther)
	return nil
}

// redirect goes to target if that is a page of the console, and otherwise to its first page.
func redirect(w http.ResponseWriter, r *http.Request, target string) {
	path, _, _ := strings.Cut(target, "?")
	if !strings.HasPrefix(path, Path) || strings.Contains(path, `\`) || strings.Contains(path, "/.") {
		target = Path
	}
	http.Redirect(w, r, target, http.StatusSeeOther)
}
