package ascend

import (
	"context"
	"strings"

	"skerry.internal/npu"
	"skerry.internal/npu/tool"
)

// maxOutput bounds what one run of the tool may print, in bytes.
const maxOutput = 1 << 20

// smi runs the tool and gives what it printed.
func (d *Driver) smi(ctx context.Context, args ...string) (string, *npu.Fault) {
	return d.run(ctx, d.cfg.SMI, args...)
}

func (d *Driver) run(ctx context.Context, program string, args ...string) (string, *npu.Fault) {
	c := tool.Command{Path: program, Args: args, Timeout: d.cfg.Timeout, MaxOutput: maxOutput, Stuck: &d.stuck}
	c.Env = []string{"LD_LIBRARY_PATH=" + strings.Join(driverLibraries(d.cfg.Driver), ":")}
	out, code, fault := c.Run(ctx)
	if fault == nil {
		fault = faultOf(code, out)
	}
	return out, fault
}
