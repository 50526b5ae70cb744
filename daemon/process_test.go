package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"skerry.internal/config"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func TestWatchdogFollowsTheProbe(t *testing.T) {
	name := fmt.Sprintf("@skerry-notify-test-%d", os.Getpid())
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	expect := func(want string) {
		t.Helper()
		b := make([]byte, 256)
		_ = socket.SetReadDeadline(waittest.Deadline(t))
		if n, err := socket.Read(b); err != nil || string(b[:n]) != want {
			t.Fatalf("systemd got %q, %v; want %q", b[:n], err, want)
		}
	}
	t.Setenv(notifyEnv, name)
	t.Setenv("WATCHDOG_USEC", "1000")
	p := NewProcess("test", "1", config.DefaultLog(), io.Discard)
	if os.Getenv(notifyEnv)+os.Getenv("WATCHDOG_USEC") != "" {
		t.Error("children would inherit systemd's variables")
	}
	respond := make(chan struct{})
	p.Manage(Service{
		Reload: func(context.Context) (config.Changes, error) { return config.Changes{}, errors.New("line 3\nline 4") },
		Probe: func(ctx context.Context) {
			select {
			case <-respond:
			case <-ctx.Done():
			}
		}})
	go func() { _ = p.Run(t.Context()) }()
	expect("READY=1")
	for range 2 {
		respond <- struct{}{}
		expect("WATCHDOG=1")
		// While the probe hangs, a reload's status is the next message.
		if err := syscall.Kill(os.Getpid(), syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		expect("STATUS=Reload rejected: line 3; line 4")
	}
}

func TestDiagnosticsAreRedacted(t *testing.T) {
	p := NewProcess("test", "1", config.DefaultLog(), io.Discard)
	for i := range 5000 {
		p.Logger.Info("filler", "n", i, "text", strings.Repeat("x", 100))
	}
	p.Logger.Warn("call failed", "err", `Post "https://hooks.example/T1/hidden1": EOF`)
	cfg := map[string]any{"proxy": "http://ann:hidden2/x@proxy.example:3128", "token_file": "/etc/token", "slots": 4,
		"channels": []string{"https://conda.example/t/hidden3/main", "https://search.example?k=hidden4"}, "labels": map[string]string{"password": "hidden5"},
		"source": map[string]any{"command": []string{"/bin/server", "-p", "hidden6"}, "env": map[string]string{"DSN": "hidden7"}}}
	files := p.Report(t.Context(), &skerryv1.ReportDaemonRequest{Diagnostics: true}, cfg).GetFiles()
	for name, wants := range map[string][]string{"config.yaml": {"proxy.example:3128", "/etc/token", "slots: 4", "/bin/server", "DSN", "conda.example"},
		"log.txt": {"n=4999", "hooks.example"}, "metrics.txt": {"skerry_build_info"}, "goroutines.txt": {t.Name()}} {
		for _, want := range wants {
			if !strings.Contains(files[name], want) {
				t.Errorf("%s lacks %q", name, want)
			}
		}
		if _, leak, found := strings.Cut(files[name], "hidden"); found {
			t.Errorf("%s has hidden%.1s", name, leak)
		}
	}
	if log := files["log.txt"]; !strings.HasPrefix(log, "time=") || strings.Contains(log, " n=0 ") || len(log) < recentLogBytes {
		t.Errorf("the log has %d bytes and starts with %.80q", len(log), log)
	}
}
