package ascend

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"

	"skerry.internal/npu"
)

// reasons are the management library's codes. The tool prints them on its standard output,
// and ends with their lowest byte. Its own codes are 1000 lower (npu_smi.h).
var reasons = map[int]npu.Reason{
	-8002: npu.ReasonNotPermitted,
	-8005: npu.ReasonModuleInit,
	-8006: npu.ReasonTimeout,
	-8008: npu.ReasonNoDevice,
	-8012: npu.ReasonNotReady,
	-8020: npu.ReasonDeviceUsed,
	-8255: npu.ReasonUnsupported,
}

// noBoard is the code of npu-smi when the library has no complete card.
const noBoard = -9005

// reasonOf returns ReasonToolFailed for an unknown code, and for noBoard, which is the tool's "inner error".
func reasonOf(n int) npu.Reason {
	if n < -9000 && n != noBoard {
		n += 1000
	}
	return cmp.Or(reasons[n], npu.ReasonToolFailed)
}

var code = regexp.MustCompile(`(?:^|[^0-9-])(-[89][0-9]{3})(?:[^0-9]|$)`)

// noise are lines that the driver's log library prints and that mean nothing.
var noise = regexp.MustCompile(`DrvMngGetConsoleLogLevel failed`)

// faultOf reads what the tool says when it fails: code is its exit status, -1
// where it was ended. Nil: it did not fail.
func faultOf(exit int, out string) *npu.Fault {
	if n, line := codeIn(out); n != 0 {
		f := npu.Faultf(reasonOf(n), "%s", clip(line))
		f.Code = n
		return f
	}
	if exit == 0 {
		return nil
	}
	for library := range reasons {
		for _, n := range []int{library, library - 1000} {
			if exit > 0 && n&0xff == exit {
				f := npu.Faultf(reasonOf(n), "npu-smi ended with %d", exit)
				f.Code = n
				return f
			}
		}
	}
	return npu.Faultf(npu.ReasonToolFailed, "npu-smi ended with %d%s", exit, said(out))
}

// codeIn is the first of the driver's codes outside of tables, with its line.
func codeIn(out string) (int, string) {
	for line := range strings.Lines(out) {
		line = strings.TrimSpace(line)
		if strings.HasPrefix(line, "|") || noise.MatchString(line) {
			continue
		}
		if m := code.FindStringSubmatch(line); m != nil {
			n, _ := strconv.Atoi(m[1])
			return n, line
		}
		if strings.Contains(line, "because the device is used") {
			return -8020, line
		}
	}
	return 0, ""
}

// said is the first line of output that means something.
func said(out string) string {
	for line := range strings.Lines(out) {
		if line = strings.TrimSpace(line); line != "" && !noise.MatchString(line) {
			return ": " + clip(line)
		}
	}
	return ""
}
