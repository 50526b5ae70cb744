package instancefiles

import (
	"context"
	"errors"
	"io"

	"skerry.internal/internal/linux/instancefs"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/runnerd/internal/instance/instances"
	"skerry.internal/runnerd/internal/instance/instancestate"
)

// AccessCopy runs an operation on a copy of a client's files. That works in any state of the instance.
func AccessCopy(ctx context.Context, x *instances.Instance, name string, op layer.CopyOp, in io.Reader, out io.Writer) error {
	x.Note(instancestate.CopyAccessed{})
	err := x.Mounts().AccessCopy(ctx, name, op, in, out)
	x.Note(instancestate.CopyAccessed{Done: true})
	if failure, ok := errors.AsType[*layer.Error](err); ok {
		return fileProblem(1, instancefs.Failure{Errno: failure.Errno, Message: failure.Text})
	}
	// The files of a volume that was being deleted must not look as if a process had removed them.
	if err == nil && x.Record().Deleting {
		return instancestate.Missing()
	}
	return err
}
