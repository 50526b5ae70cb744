package imagestore

import (
	"context"
	"errors"
	"fmt"
	"syscall"

	"connectrpc.com/connect"

	"skerry.internal/cas"
	"skerry.internal/internal/api/action"
	"skerry.internal/internal/linux/layer"
	"skerry.internal/proto/problem"
)

const (
	fieldImage     = "image"
	fieldReference = "reference"
)

// invalid is a fault of an image's content. Its text is safe to show.
type invalid string

const errOtherImage = invalid("the other runner sent another image")

func (e invalid) Error() string { return string(e) }

func invalidf(format string, args ...any) error { return invalid(fmt.Sprintf(format, args...)) }

func notStored(field, ref string) error {
	e := problem.Missing(field, "there is no image %.200q", ref)
	return e.Suggest("see %s", action.ListImages)
}

func tooLarge(limit int64, unit, key string) *problem.Error {
	return problem.Limit("", fmt.Sprintf("%d %s (images.%s)", limit, unit, key), "use a smaller image, or ask the operator to raise the limit")
}

func tooManyFiles(spare int64) *problem.Error {
	e := problem.Limit("", fmt.Sprintf("%d free inodes on the runner's disk", spare), "use an image with fewer files or another runner, or ask the operator to free inodes")
	e.Message = fmt.Sprintf("the image has more files than the runner's disk has inodes for (%d were free)", spare)
	return e
}

// explain turns a failure into an error for the caller, without a host path.
func explain(field string, err error) error {
	var typed *problem.Error
	var content invalid
	var helper *layer.Error
	var errno syscall.Errno
	switch {
	case err == nil:
		return nil
	case errors.As(err, &typed):
		return typed
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return err
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		e := problem.Limit("", "disk space of the runner", "free space on the runner, then try again").Retry().Because(err)
		e.Message = "the runner's disk is full"
		return e
	case errors.Is(err, cas.ErrCorrupt), errors.Is(err, cas.ErrNotFound):
		return problem.New(connect.CodeDataLoss, problem.StoreFailed, "pull, upload or build the image again", "the stored image is damaged").Because(err)
	case errors.Is(err, severalImages):
		return problem.Invalid(field, "save each image separately", "is not a usable image: %s", severalImages)
	case errors.As(err, &content):
		return problem.Invalid(field, "build or save the image again", "is not a usable image: %s", content)
	case errors.As(err, &helper) && !errors.Is(err, syscall.EIO):
		return problem.Invalid(field, "correct or remove that entry", "a layer cannot be used: %s", helper.Text)
	case errors.As(err, &errno):
		return problem.New(connect.CodeInternal, problem.StoreFailed, "see the runner's log", "the image cannot be stored: %v", errno).Because(err)
	}
	return problem.New(connect.CodeInternal, problem.Internal, "see the runner's log", "the image cannot be stored").Because(err)
}
