package layer

import (
	"bufio"
	"context"
	"io"
	"os"

	"skerry.internal/internal/linux/bindcopy"
)

// CopyOp is a method of bindcopy.Volume.
type CopyOp string

// The operations of AccessCopy.
const (
	ListCopy  CopyOp = "list-copy"
	FetchCopy CopyOp = "fetch-copy"
	ApplyCopy CopyOp = "apply-copy"
)

// AccessCopy treats a root without an image as a bindcopy.Volume.
func (r Root) AccessCopy(ctx context.Context, op CopyOp, in io.Reader, out io.Writer) error {
	_, err := job{Op: string(op), Root: r}.run(ctx, in, out)
	return err
}

func (j job) accessCopy() error {
	if err := confine(j.Root.Path()); err != nil {
		return err
	}
	v := bindcopy.Volume{Dir: "/", OnDisk: j.Owners.onDisk}
	read := v.List
	switch CopyOp(j.Op) {
	case ApplyCopy:
		return v.Apply(os.Stdin)
	case FetchCopy:
		read = v.Fetch
	}
	out := bufio.NewWriterSize(os.Stdout, bufferSize)
	if err := read(os.Stdin, out); err != nil {
		return err
	}
	return out.Flush()
}
