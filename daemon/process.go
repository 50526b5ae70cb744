package daemon

import (
	"context"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/types/known/timestamppb"

	"skerry.internal/config"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// reloadTimeout limits a reload, which continues if its caller disconnects.
const reloadTimeout = time.Minute

// Service is the daemon that a Process runs.
type Service struct {
	// Reload reads the configuration and applies it. After an error nothing has changed.
	Reload func(context.Context) (config.Changes, error)
	// Probe returns unless the daemon is stuck.
	Probe func(context.Context)
}

// Process has a daemon's logger and metrics. It reloads on SIGHUP, reports to
// systemd, and describes itself to admins.
type Process struct {
	Logger   *slog.Logger
	Registry *prometheus.Registry

	version string
	started time.Time
	level   slog.LevelVar
	recent  recentLog
	systemd notifier
	hangups chan os.Signal
	last    atomic.Pointer[skerryv1.Reload]

	reloading sync.Mutex
	service   Service
}

// NewProcess starts catching SIGHUP; one that arrives before Run is handled then.
// log must be valid.
func NewProcess(name, version string, log config.Log, stderr io.Writer) *Process {
	p := &Process{Registry: NewRegistry(name, version), version: version, started: time.Now(), systemd: takeNotifier(), hangups: make(chan os.Signal, 1)}
	p.SetLogLevel(log)
	p.Logger = log.NewAt(io.MultiWriter(&p.recent, stderr), &p.level)
	p.Registry.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_config_last_reload_successful", Help: "0 if the last reload was rejected, otherwise 1."},
			func() float64 {
				if p.last.Load().GetError() != "" {
					return 0
				}
				return 1
			}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "skerry_config_restart_required_keys", Help: "Changed configuration keys that take effect only after a restart."},
			func() float64 { return float64(len(p.last.Load().GetRestartRequired())) }))
	signal.Notify(p.hangups, syscall.SIGHUP)
	return p
}

// SetLogLevel applies the level of log, which must be valid.
func (p *Process) SetLogLevel(log config.Log) { _ = p.level.UnmarshalText([]byte(log.Level)) }

// Manage sets the service. Call it before Run, and before the daemon serves calls.
func (p *Process) Manage(s Service) { p.service = s }

// Run notifies systemd that the daemon is ready, then handles SIGHUP and feeds the
// watchdog until ctx ends. It returns nil.
func (p *Process) Run(ctx context.Context) error {
	p.notify("READY=1")
	var watchdog sync.WaitGroup
	defer watchdog.Wait()
	watchdog.Go(func() { p.feedWatchdog(ctx) })
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-p.hangups:
			p.reload(ctx)
		}
	}
}

func (p *Process) reload(ctx context.Context) *skerryv1.Reload {
	p.reloading.Lock()
	defer p.reloading.Unlock()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), reloadTimeout)
	defer cancel()
	changes, err := p.service.Reload(ctx)
	outcome := &skerryv1.Reload{Time: timestamppb.Now(), Applied: changes.Applied, RestartRequired: changes.Restart}
	if err != nil {
		outcome.Error, outcome.Applied, outcome.RestartRequired = redact(err.Error()), nil, p.last.Load().GetRestartRequired()
	}
	p.last.Store(outcome)
	status := "Configuration reloaded"
	switch {
	case err != nil:
		status = "Reload rejected: " + outcome.Error
		p.Logger.ErrorContext(ctx, "reload rejected; the previous configuration stays in effect", "error", outcome.Error)
	case len(changes.Restart) > 0:
		status += "; restart to apply " + strings.Join(changes.Restart, ", ")
		p.Logger.WarnContext(ctx, "configuration reloaded; some keys need a restart", "applied", changes.Applied, "restart_required", changes.Restart)
	default:
		p.Logger.InfoContext(ctx, "configuration reloaded", "applied", changes.Applied)
	}
	p.notify("STATUS=" + strings.ReplaceAll(status, "\n", "; "))
	return outcome
}

// Report implements the process's part of DaemonControlService. cfg is the
// configuration in effect.
func (p *Process) Report(ctx context.Context, req *skerryv1.ReportDaemonRequest, cfg any) *skerryv1.ReportDaemonResponse {
	out := &skerryv1.ReportDaemonResponse{Daemon: &skerryv1.Daemon{Version: p.version, Started: timestamppb.New(p.started), LastReload: p.last.Load()}}
	if req.GetReload() {
		out.Daemon.LastReload = p.reload(ctx)
	}
	if req.GetDiagnostics() {
		out.Files = p.diagnostics(cfg)
	}
	return out
}
