package kernels

import (
	"archive/zip"
	"bytes"
	"context"
	"crypto/rand"
	"embed"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"sync"

	"connectrpc.com/connect"

	"skerry.internal/internal/base/netfallback"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// port is the server's. The E2B listener serves this port itself, so no preview URL leads there.
const port = 49999

// NoServer is the exit code of a Call that did nothing, because Start must come first.
const NoServer = 75

//go:embed program/*.py
var sources embed.FS

// program is the input of each command: an archive that Python imports from.
var program = sync.OnceValue(func() []byte {
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	dir, _ := fs.Sub(sources, "program")
	_, _ = w.AddFS(dir), w.Close() // both ends are memory
	return archive.Bytes()
})

// launcher runs the main function of the module $1. It leaves the working directory, whose files
// could shadow modules, and keeps the program in a file without a name, which no snapshot has.
const launcher = `module=$1 dir=$PWD; shift; cd /
[ -z "$` + netfallback.Variable + `" ] || { echo "kernels need a private loopback interface, and ` + netfallback.Cause + `; run the code as a command, or use another runner" >&2; exit 69; }
for python in /opt/env/bin/python3 python3 python /usr/bin/python3; do
  "$python" -c 'import importlib.util as u, sys; sys.exit(not u.find_spec("jupyter_client"))' </dev/null 2>/dev/null &&
  exec "$python" -c 'import sys, tempfile; f = tempfile.TemporaryFile(buffering=0); f.write(sys.stdin.buffer.read()); sys.path[0] = f"/proc/self/fd/{f.fileno()}"
sys.stdout.reconfigure(errors="replace"); __import__(sys.argv[1]).main(*sys.argv[2:])' "$module" "$0" "$dir" "$@"
done
echo "there is no Python with Jupyter here; add ipykernel to the instance's environment or image, or run: pip install ipykernel" >&2; exit 69`

func command(o *skerryv1.RunOptions, args ...string) *skerryv1.RunCommandRequest {
	o.Stdin = program()
	return &skerryv1.RunCommandRequest{Program: "sh", Args: append([]string{"-c", launcher, strconv.Itoa(port)}, args...), Options: o}
}

// Call returns a command that runs code in a language's default context, after a restart of that
// if asked. It prints the output, and "[image PATH]" for each image. Its end interrupts the code.
func Call(o *skerryv1.RunOptions, language, code string, restart bool) *skerryv1.RunCommandRequest {
	args := []string{"call", language, strconv.FormatBool(restart)}
	for part := range slices.Chunk([]rune(code), 4000) { // an argument has at most 16 KiB
		args = append(args, string(part))
	}
	return command(o, args...)
}

// IsCall reports whether a recorded command does what a request of Call asks for, with the program of any release.
func IsCall(recorded *skerryv1.Command, req *skerryv1.RunCommandRequest) bool {
	const launcherArgs = 2 // -c and the launcher
	argv, o := recorded.GetArgv(), req.GetOptions()
	sameCode := len(argv) > launcherArgs && slices.Equal(argv[1+launcherArgs:], req.GetArgs()[launcherArgs:])
	sameTimeout := o.GetTimeoutS() == 0 || o.GetTimeoutS() == recorded.GetTimeoutS() // the record has the default
	return sameCode && sameTimeout && recorded.GetInstance() == o.GetInstance()
}

// Start starts the server unless it runs. It has a command of its own, because the cancellation of
// a command ends the daemons that it started.
func Start(ctx context.Context, api skerryv1connect.ExecutionServiceClient, instance string) error {
	started, err := api.RunCommand(ctx, connect.NewRequest(command(&skerryv1.RunOptions{Instance: instance, TimeoutS: 120, IdempotencyKey: "kernels-" + rand.Text(), FirstUse: true}, "server")))
	if err != nil {
		return err
	}
	e := started.Msg.Execution
	for !skerryv1.Terminal(e.GetState()) {
		res, err := api.GetExecution(ctx, connect.NewRequest(&skerryv1.GetExecutionRequest{ExecutionId: e.GetId(), WaitMs: new(uint32(30000))}))
		if err != nil {
			return err
		}
		e = res.Msg.Execution
	}
	if e.State == skerryv1.StateCompleted {
		return nil
	}
	text := strings.TrimSpace(e.GetStderr().GetText() + " " + e.GetProblem())
	return problem.New(connect.CodeFailedPrecondition, problem.Unsupported, "fix that and repeat the call", "the kernel server did not start (execution %s %s): %s",
		e.Id, e.State, strings.ToValidUTF8(text[max(0, len(text)-1000):], ""))
}
