package console

import (
	"bytes"
	"embed"
	"errors"
	"html/template"
	"net/http"
	"runtime"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/internal/telemetry/panics"
	"skerry.internal/proto/problem"
)

//go:embed templates
var templateFiles embed.FS

// templates are parsed at the first visit, so an unused console takes no memory.
var templates = sync.OnceValue(func() *template.Template {
	return template.Must(template.New("").Funcs(functions).ParseFS(templateFiles, "templates/*.html"))
})

// view is what a template gets.
type view struct {
	*visit
	Data any
}

// For returns the view with other data, for a nested template.
func (v view) For(data any) view { return view{v.visit, data} }

func (c *console) show(name string, load page) func(http.ResponseWriter, *visit) error {
	return func(w http.ResponseWriter, v *visit) error {
		data, err := load(v)
		if err == nil {
			c.render(w, v, http.StatusOK, name, data)
		}
		return err
	}
}

func (c *console) render(w http.ResponseWriter, v *visit, status int, name string, data any) {
	var out bytes.Buffer
	if err := templates().ExecuteTemplate(&out, name, view{v, data}); err != nil {
		if cause, ok := errors.AsType[runtime.Error](err); ok {
			// The template package recovered it and dropped the stack. Its error has the line.
			panics.ReportText(c.log, "console page "+name, cause.Error(), err.Error())
		}
		c.log.ErrorContext(v.Context(), "cannot render a console page", "page", name, "error", err)
		http.Error(w, "the page cannot be shown; see the coordinator's log", http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	w.WriteHeader(status)
	_, _ = out.WriteTo(w)
}

// wireError gives the console's own errors the form of the API's.
func wireError(err error) (e *connect.Error) {
	errors.As(problem.Connect(err), &e)
	return e
}

func message(err error) string { return wireError(err).Message() }

func statusOf(err error) int {
	switch wireError(err).Code() {
	case connect.CodeUnauthenticated, connect.CodePermissionDenied:
		return http.StatusForbidden
	case connect.CodeNotFound:
		return http.StatusNotFound
	case connect.CodeUnavailable, connect.CodeDeadlineExceeded, connect.CodeCanceled:
		return http.StatusServiceUnavailable
	case connect.CodeInternal, connect.CodeUnknown:
		return http.StatusInternalServerError
	}
	return http.StatusBadRequest
}
