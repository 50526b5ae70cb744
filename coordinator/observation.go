package coordinator

import (
	"cmp"
	"context"
	"net/http"
	"path/filepath"
	"time"

	"skerry.internal/config"
	"skerry.internal/coordinator/internal/access/audit"
	"skerry.internal/coordinator/internal/access/auth"
	"skerry.internal/coordinator/internal/access/gateway"
	"skerry.internal/internal/telemetry/tracing"
)

// Audit says what the audit log records and how long it is kept.
type Audit struct {
	// Record nothing.
	Disabled bool `yaml:"disabled"`
	// Record the text of commands, with recognized credentials masked.
	Commands bool `yaml:"commands"`
	// Also record calls that change nothing.
	Reads bool `yaml:"reads"`
	// Size above which the oldest files are removed, at least 1MiB. Unauthenticated calls get another sixteenth of it.
	MaxSize config.Bytes `yaml:"max_size"`
	// Age after which files are removed, at least 24h.
	MaxAge config.Duration `yaml:"max_age"`
}

func defaultAudit() Audit {
	return Audit{MaxSize: 1 << 30, MaxAge: config.Duration(400 * 24 * time.Hour)}
}

func (c *Config) validateObservation() error {
	switch a := c.Audit; {
	case a.MaxSize != 0 && a.MaxSize < 1<<20:
		return bad("audit.max_size", "is under 1MiB", "use 1GiB")
	case a.MaxAge != 0 && a.MaxAge.D() < 24*time.Hour:
		return bad("audit.max_age", "is under 24h", "use 400d")
	}
	return c.Tracing.Validate("tracing")
}

// openObservers opens the audit logs and the tracer. It needs the node's lock on the data directory.
func (c *Coordinator) openObservers(ctx context.Context) (err error) {
	a := c.cfg.Audit
	c.auditLogs, err = audit.Open(audit.Config{Dir: filepath.Join(c.cfg.DataDir, "audit"), Coordinator: c.cfg.Name, Now: c.clock, Logger: c.logger,
		MaxBytes: int64(cmp.Or(a.MaxSize, defaultAudit().MaxSize)), MaxAge: cmp.Or(a.MaxAge, defaultAudit().MaxAge).D()})
	if err != nil {
		return err
	}
	c.auditor = audit.NewRecorder(c.auditLogs, audit.Options{Disabled: a.Disabled, Reads: a.Reads, Commands: a.Commands}, func(r *http.Request) auth.Identity {
		id, _ := c.authorizer.Authenticate(r, c.clock())
		return id
	})
	c.tracer, err = tracing.New(ctx, c.cfg.Tracing.Endpoint, tracing.Service{Name: "skerry-coordinator", Instance: c.cfg.Name, Version: c.version}, c.logger)
	return err
}

// observed notes a request's address, interface and trace for the audit log and the tracer.
func (p *parts) observed(next http.Handler) http.Handler {
	return p.tracer.Handler(p.auditor.Observe(next, gateway.CallerAddress))
}
