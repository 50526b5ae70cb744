package devtest

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"connectrpc.com/connect"

	"skerry.internal/internal/testkit/waittest"
	skerryv1 "skerry.internal/proto/skerry/v1"
	rpc "skerry.internal/proto/skerry/v1/skerryv1connect"
)

// AwayRunner is the runner that the condition away adds. It sorts last, so that the first runner in a list is still the test's.
const AwayRunner = "zz-away"

// otherSettings are the keys in which that runner differs from the test's. Few commands could work with its
// defaults and limits. Its maximums, which include those of memory and CPUs, are higher, or no command could visit it.
var otherSettings = []string{
	"SKERRY_RUNNERD_AGENT_UIDS_FIRST=2100000000",
	"SKERRY_RUNNERD_DEFAULT_TIMEOUT=1s",
	"SKERRY_RUNNERD_MAX_TIMEOUT=9000h",
	"SKERRY_RUNNERD_GRACE=0s",
	"SKERRY_RUNNERD_MAX_GRACE=24h",
	"SKERRY_RUNNERD_LIMITS_MEMORY=0",
	"SKERRY_RUNNERD_LIMITS_PROCESSES=8",
	"SKERRY_RUNNERD_LIMITS_CPUS=0",
	"SKERRY_RUNNERD_LIMITS_THREADS_HINT=7",
	"SKERRY_RUNNERD_LIMITS_OPEN_FILES=32",
	"SKERRY_RUNNERD_LIMITS_FILE_BYTES=64KiB",
	"SKERRY_RUNNERD_LIMITS_TMP_BYTES=64KiB",
	"SKERRY_RUNNERD_LIMITS_SHM_BYTES=64KiB",
	"SKERRY_RUNNERD_LIMITS_LOG_HEAD=1KiB",
	"SKERRY_RUNNERD_LIMITS_LOG_TAIL=1KiB",
	"SKERRY_RUNNERD_LIMITS_UPLOAD_BYTES=1KiB",
	"SKERRY_RUNNERD_LIMITS_WORKSPACE_BYTES=64KiB",
	"SKERRY_RUNNERD_LIMITS_WORKSPACE_ENTRIES=4",
	"SKERRY_RUNNERD_STORE_KEEP_SNAPSHOTS=2",
	"SKERRY_RUNNERD_INSTANCES_MAX=0", // an instance does not visit, so it would get the settings above
}

// homeRunner is how a test has started its runner.
type homeRunner struct {
	// clusterDir is the directory that visitsEnv got.
	clusterDir string
	// config is a file, or empty.
	config   string
	env      []string
	singleID bool
	// log also gets the second runner's lines, because a test may wait for a line about its command.
	log *Output
}

// secondRunner is the process of AwayRunner. It reads the home's configuration file, so a reload changes both.
type secondRunner struct {
	home *homeRunner
	dir  string
	// cmd is nil while the test has stopped its own daemon.
	cmd *exec.Cmd
	log Output
}

func newSecondRunner(t testing.TB, home *homeRunner, api directAPI) (*secondRunner, error) {
	token, err := rpc.NewTokenServiceClient(api.connection()).CreateToken(waittest.Context(t),
		connect.NewRequest(&skerryv1.CreateTokenRequest{Role: skerryv1.RoleRunner, Subject: AwayRunner}))
	if err != nil {
		return nil, fmt.Errorf("create the token of %s: %w", AwayRunner, err)
	}
	dir, err := os.MkdirTemp("", "away") // an ordinary user cannot enter t.TempDir
	if err != nil {
		return nil, err
	}
	r := &secondRunner{home: home, dir: dir}
	err = errors.Join(os.WriteFile(r.tokenFile(), []byte(token.Msg.GetSecret()), 0o600), os.WriteFile(r.emptyConfig(), []byte("{}\n"), 0o600))
	if home.singleID {
		err = errors.Join(err, os.Chown(r.tokenFile(), OrdinaryUID, OrdinaryUID), os.Chown(r.emptyConfig(), OrdinaryUID, OrdinaryUID))
	}
	return r, err
}

func (r *secondRunner) tokenFile() string   { return filepath.Join(r.dir, "token") }
func (r *secondRunner) emptyConfig() string { return filepath.Join(r.dir, "runnerd.yaml") }
func (r *secondRunner) dataDir() string     { return filepath.Join(r.dir, "data") }

// start returns when the runner is connected and has probed its chips.
// A test lists these chips during a visit, and does not know that it must wait for them.
func (r *secondRunner) start(t testing.TB, api directAPI) error {
	argv := []string{filepath.Join(BinDir, "runnerd"), "--config", cmp.Or(r.home.config, r.emptyConfig())}
	if r.home.singleID {
		argv = append(asOrdinaryUser(r.dir), argv...)
	}
	own := []string{"SKERRY_RUNNERD_NAME=" + AwayRunner, "SKERRY_RUNNERD_DATA_DIR=" + r.dataDir(), "SKERRY_RUNNERD_TOKEN_FILE=" + r.tokenFile(),
		"SKERRY_RUNNERD_COORDINATORS=http://" + api.address, "SKERRY_RUNNERD_METRICS_LISTEN=", "SKERRY_RUNNERD_REAPI_LISTEN=",
		"SKERRY_RUNNERD_PEER_LISTEN=", "SKERRY_RUNNERD_PEER_ADVERTISE="}
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Env = slices.Concat(os.Environ(), r.home.env, otherSettings, own)
	cmd.Stderr = io.MultiWriter(&r.log, r.home.log)
	if err := cmd.Start(); err != nil {
		return err
	}
	r.cmd = cmd
	var exited error
	err := waittest.Poll(t, func() error {
		if waittest.Exited(cmd.Process) {
			exited = fmt.Errorf("%s has exited:\n%s", AwayRunner, r.log.String())
			return nil
		}
		runners, err := api.connected(t)
		if err == nil && runners[AwayRunner] == nil {
			return errors.New(AwayRunner + " is not connected")
		}
		return err
	})
	if err := cmp.Or(exited, err); err != nil {
		return err
	}
	return api.awaitProbes(t, AwayRunner)
}

func (r *secondRunner) kill() {
	if r.cmd == nil {
		return
	}
	_ = r.cmd.Process.Kill() // Wait reports the signal
	_ = r.cmd.Wait()
	r.cmd = nil
}
