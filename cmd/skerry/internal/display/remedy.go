package display

import (
	"strings"

	"skerry.internal/internal/api/action"
	"skerry.internal/proto/problem"
)

// commands words the actions whose own text is not a command.
var commands = action.Wording{
	action.GetExecution.Name:    "skerry exec status",
	action.GetJob.Name:          "skerry npu status",
	action.WaitForInstance.Name: "skerry instance wait",
	action.ListFiles.Name:       "skerry file ls",
	action.ReadFile.Name:        "skerry file cat",
	action.UploadFile.Name:      "skerry file put",
	action.OpenHostTunnel.Name:  "skerry port-forward --reverse",
	action.RepairWorkspace.Name: "run skerry workspace repair",
}

// WithCommands is Message with a remedy that names commands instead of RPCs.
func WithCommands(err error) string {
	p := problem.Of(err)
	return strings.Replace(Message(err), "; "+p.GetRemedy(), "; "+commands.Remedy(p), 1)
}
