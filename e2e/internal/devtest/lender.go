package devtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"
	"go.yaml.in/yaml/v3"

	"skerry.internal/e2e/internal/slowlink"
	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// lenderName sorts last, so that the first runner in a list is still the test's.
const lenderName = "zz-lender"

// With this link, the first run of bash from a small image waits for about a second.
var (
	fromLender = slowlink.Shape{Delay: 20 * time.Millisecond, BytesPerSecond: 2 << 20}
	toLender   = slowlink.Shape{Delay: 20 * time.Millisecond}
)

// lender is the storage runner of the condition cold. It joins when the test first needs an image,
// so a test without images never sees it. follow, sent and end accept nil.
type lender struct {
	t       testing.TB
	cluster cluster
	dir     string
	// images is the section of that name in the configuration of the test's runner.
	images map[string]any

	// yielded is set if a storage runner of the test has taken the lender's place.
	yielded bool

	link *slowlink.Link
	cmd  *exec.Cmd
	log  Output
}

// follow is called when the test has started a daemon. file is its configuration, or empty.
// The lender takes over the first configuration that allows a registry.
func (l *lender) follow(file string) error {
	if l == nil || l.yielded {
		return nil
	}
	if l.cmd != nil {
		return l.cluster.api().awaitLinks(l.t, true, lenderName)
	}
	if file == "" {
		return nil
	}
	var config struct{ Images map[string]any }
	text, err := os.ReadFile(file)
	if err := errors.Join(err, yaml.Unmarshal(text, &config)); err != nil {
		return err
	}
	l.images = config.Images
	if l.images["allow"] == nil {
		return nil
	}
	return l.ensure()
}

// yield gives the slow link to a storage runner of the test, and returns its address.
func (l *lender) yield(coordinator string) (address string, err error) {
	l.link, err = slowlink.Start(l.t, coordinator, fromLender, toLender)
	if err != nil {
		return "", err
	}
	l.yielded = true
	return l.link.Address, nil
}

// ensure returns when the lender is connected.
func (l *lender) ensure() (err error) {
	if l.cmd != nil {
		return nil
	}
	api := l.cluster.api()
	l.link, err = slowlink.Start(l.t, api.address, fromLender, toLender)
	if err != nil {
		return err
	}
	file, err := l.writeConfig(api)
	if err != nil {
		return err
	}
	cmd := exec.Command(filepath.Join(BinDir, "runnerd"), "--config", file)
	cmd.Stderr = &l.log
	if err := cmd.Start(); err != nil {
		return err
	}
	l.cmd = cmd
	return api.awaitLinks(l.t, true, lenderName)
}

func (l *lender) writeConfig(api directAPI) (file string, err error) {
	token, err := rpc.NewTokenServiceClient(api.connection()).CreateToken(waittest.Context(l.t),
		connect.NewRequest(&skerryv1.CreateTokenRequest{Role: skerryv1.RoleRunner, Subject: lenderName}))
	if err != nil {
		return "", fmt.Errorf("create the lender's token: %w", err)
	}
	file, tokenFile := filepath.Join(l.dir, "runnerd.yaml"), filepath.Join(l.dir, "token")
	text, err := yaml.Marshal(map[string]any{"name": lenderName, "storage_only": true, "data_dir": filepath.Join(l.dir, "data"),
		"coordinators": []string{"http://" + l.link.Address}, "token_file": tokenFile, "metrics_listen": "", "images": l.images})
	return file, errors.Join(err, os.WriteFile(file, text, 0o600), os.WriteFile(tokenFile, []byte(token.Msg.GetSecret()), 0o600))
}

// sent returns the bytes that the lender has sent.
func (l *lender) sent() int64 {
	if l == nil || l.link == nil {
		return 0
	}
	return l.link.Sent()
}

func (l *lender) end() {
	if l == nil || l.cmd == nil {
		return
	}
	_ = l.cmd.Process.Kill() // Wait reports the signal
	_ = l.cmd.Wait()
	if l.t.Failed() {
		l.t.Logf("the lender said:\n%.20000s", strings.TrimSpace(l.log.String()))
	}
}
