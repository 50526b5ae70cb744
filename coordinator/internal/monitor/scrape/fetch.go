package scrape

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"connectrpc.com/connect"
	dto "github.com/prometheus/client_model/go"

	"skerry.internal/coordinator/internal/fleet/links"
	"skerry.internal/internal/telemetry/exposition"
	"skerry.internal/proto/link"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
	"skerry.internal/proto/wire"
)

// maxDiagnostics covers the four files of a runner's diagnostics.
const maxDiagnostics = 5 * maxBytes

var errOldRunner = errors.New("the runner has no metrics on its link")

// fetch reads a runner's metrics at a path of its link. A runner without these paths
// gives its current metrics for both.
func fetch(ctx context.Context, runner connect.HTTPClient, path string) ([]*dto.MetricFamily, error) {
	ctx, cancel := context.WithTimeout(ctx, links.AskTimeout)
	defer cancel()
	text, err := get(ctx, runner, path)
	if errors.Is(err, errOldRunner) {
		text, err = fromDiagnostics(ctx, runner)
	}
	if err != nil {
		return nil, err
	}
	return parse(text)
}

func get(ctx context.Context, runner connect.HTTPClient, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, link.BaseURL+path, nil)
	if err != nil {
		return nil, err
	}
	res, err := runner.Do(req)
	if err != nil {
		return nil, err
	}
	defer func() { _ = res.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(res.Body, maxBytes))
	switch res.StatusCode {
	case http.StatusOK:
		return text, err
	case http.StatusNotFound:
		return nil, errOldRunner
	}
	return nil, fmt.Errorf("status %d: %.200q", res.StatusCode, text)
}

func fromDiagnostics(ctx context.Context, runner connect.HTTPClient) ([]byte, error) {
	client := rpc.NewDaemonControlServiceClient(runner, link.BaseURL, append(wire.ClientOptions(), connect.WithReadMaxBytes(maxDiagnostics))...)
	res, err := client.ReportDaemon(ctx, connect.NewRequest(&skerryv1.ReportDaemonRequest{Diagnostics: true}))
	if connect.CodeOf(err) == connect.CodeUnimplemented {
		return nil, fmt.Errorf("%w; upgrade it", errOldRunner)
	}
	if err != nil {
		return nil, err
	}
	text := []byte(res.Msg.GetFiles()["metrics.txt"])
	if _, why, ok := bytes.Cut(text, []byte("\n# incomplete: ")); ok || len(text) == 0 {
		return nil, fmt.Errorf("the metrics are incomplete: %.200q", why)
	}
	return text, nil
}

func readPilot(ctx context.Context, l *links.Link, path string) (reading, error) {
	families, err := fetch(ctx, l.Conn, path)
	if err != nil {
		return reading{}, err
	}
	return newReading(l.Instance, families)
}

// collect reads a pilot, adds its counts to its seat, and returns its gauges.
func collect(ctx context.Context, s *seats, l *links.Link) ([]*dto.MetricFamily, error) {
	if s.inherited(l.Name) {
		previous, err := readPilot(ctx, l, exposition.PreviousPath)
		if err != nil { // a bad reading would stay the previous one for ever
			previous, err = readPilot(ctx, l, exposition.CurrentPath)
		}
		if err != nil {
			return nil, err
		}
		s.resume(l.Name, previous)
	}
	r, err := readPilot(ctx, l, exposition.CurrentPath)
	if err != nil {
		return nil, err
	}
	s.add(l.Name, r, time.Now())
	return r.gauges, nil
}
