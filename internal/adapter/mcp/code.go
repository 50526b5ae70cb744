package mcp

import (
	"cmp"
	"context"
	"time"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/internal/adapter/kernels"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

var codeTools = []tool{{
	name: "run_code", title: "Run code and keep its variables", toolset: instanceToolset, permission: skerryv1.PermissionShell, like: "run_shell", effect: destructive,
	description: "Run code in an instance's Jupyter kernel, which keeps variables between calls until the instance stops. Returns the output, the last expression and plots. " +
		"After wait_ms it returns an execution that continues; execution_cancel interrupts it. The instance's environment or image needs the kernel, such as ipykernel or r-irkernel.",
	handler: typed(runCode),
}}

// serverCheckMS is ample time for a call to find out that its instance has no kernel server.
const serverCheckMS = 10_000

func runCode(ctx context.Context, c Clients, a struct {
	Code     string  `json:"code" max:"20000" jsonschema:"Code, at most 20000 characters."`
	Language string  `json:"language,omitempty" jsonschema:"python (the default), r, or the language of another installed kernel."`
	Instance string  `json:"instance,omitempty" jsonschema:"ID of the instance. Default: your default instance."`
	Restart  bool    `json:"restart,omitempty" jsonschema:"Restart the language's kernel first, which clears its variables."`
	Timeout  uint32  `json:"timeout_s,omitempty" jsonschema:"Interrupt the code after this many seconds. Default: the runner's."`
	Wait     *uint32 `json:"wait_ms,omitempty" max:"3600000" jsonschema:"Milliseconds to wait, within your client's timeout. Default: 30000."`
	Key      string  `json:"idempotency_key,omitempty" jsonschema:"Repeating a call with the same key does not run the code again."`
}) (r *result, err error) {
	if a.Instance == "" || a.Instance == defaultChoice {
		if a.Instance, err = c.defaultInstance(ctx); err != nil {
			return nil, err
		}
	}
	if a.Instance == "" || a.Instance == noInstance {
		return nil, problem.Invalid("instance", "start one with instance_start and pass its ID", "is required, because the kernel lives in an instance")
	}
	key, began := keyOrNew(ctx, a.Key), time.Now()
	call := func(key string) (*skerryv1.Execution, error) {
		e, err := waiting[*skerryv1.Execution]{given: cmp.Or(a.Wait, new(uint32(longestStepMS))), again: look(ctx, c.Executions), say: runningText, begin: func(ms *uint32) (*skerryv1.Execution, error) {
			o := &skerryv1.RunOptions{Instance: a.Instance, WaitMs: ms, TimeoutS: a.Timeout, IdempotencyKey: key, FirstUse: a.Key == ""}
			req := kernels.Call(o, a.Language, a.Code, a.Restart)
			res, err := invoke(ctx, c.Starter.RunCommand, req)
			if problem.Of(err).GetReason() == problem.IdempotencyMismatch {
				return sameCall(ctx, c.Executions, req, err)
			}
			return res.GetExecution(), err
		}}.run(ctx)
		if err != nil {
			passOn(ctx, c.Executions, key, began)
		}
		return e, err
	}
	// A call that returns before it has found no server would never run. If the start fails, the call reports why, or is a repeat.
	returnsEarly := a.Wait != nil && *a.Wait < serverCheckMS
	clientCanWait := withinMaxWait(ctx, serverCheckMS) == serverCheckMS
	if returnsEarly && clientCanWait {
		_ = kernels.Start(ctx, skerryv1connect.NewExecutionServiceClient(c.API.Connection()), a.Instance)
	}
	e, err := call(key)
	if err == nil && e.GetVerdict().GetExitCode() == kernels.NoServer {
		var second string
		if second, err = startServer(ctx, c, a.Instance, e); err != nil {
			return nil, err
		}
		e, err = call(second)
	}
	if err != nil {
		return nil, startError(err, key)
	}
	if e.Command != nil {
		e.Command.Argv = nil // the caller knows its code
	}
	if r, err = executionResult(ctx, e); err == nil {
		r.attachImages(ctx, instanceio.Files{API: instanceio.FilesAPI(c.API.Connection()), Instance: a.Instance}, e.GetStdout().GetText())
	}
	return r, err
}

// startServer follows an execution that has found no server, and returns the key of the call's second one.
// A repeated call needs no server, and so works after the instance has stopped.
func startServer(ctx context.Context, c Clients, instance string, first *skerryv1.Execution) (key string, err error) {
	key, used, err := secondKey(ctx, c.Executions, first)
	if err != nil || used {
		return key, err
	}
	return key, kernels.Start(ctx, skerryv1connect.NewExecutionServiceClient(c.API.Connection()), instance)
}

var imageLine = lazyre.New(`\[image (/tmp/skerry-image-[0-9a-f]{16}\.(?:png|jpeg))\]`)

// attachImages adds the images that the output of kernels.Call names.
func (r *result) attachImages(ctx context.Context, files instanceio.Files, output string) {
	const most = 4
	for i, line := range imageLine().FindAllStringSubmatch(output, most+1) {
		if i == most {
			r.notes = append(r.notes, "only the first 4 images are shown; view the others with read_media")
			break
		}
		res, err := invoke(ctx, instanceFiles{in: files}.ReadFile, &skerryv1.ReadFileRequest{Path: line[1], Media: true})
		if err != nil {
			r.notes = append(r.notes, line[1]+" is not shown: "+clipText(cmp.Or(describe(err, nil).Message, "it cannot be read"), 300))
			continue
		}
		r.media = append(r.media, &sdk.ImageContent{Data: res.Media.Data, MIMEType: res.Media.MediaType})
	}
}
