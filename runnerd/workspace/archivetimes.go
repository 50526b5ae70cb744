package workspace

import (
	"context"
	"slices"

	"skerry.internal/cas"
	"skerry.internal/internal/base/filetime"
	"skerry.internal/internal/format/makefile"
)

// placeInOrder is Place with the times that package filetime chooses.
func (im *Import) placeInOrder(ctx context.Context, overwrite bool) ([]error, error) {
	head := im.w.headView(ctx)
	var files []filetime.File
	for _, item := range im.items {
		if item.Entry.Type == cas.TypeFile {
			have, _ := head.entry(item.Path)
			files = append(files, filetime.File{Path: item.Path, Time: item.Entry.MTime, Changed: !same(have, item.Entry, overwrite)})
		}
	}
	schedule := filetime.NewSchedule(slices.Concat(files, im.touched))
	for i := range im.items {
		im.items[i].Entry.MTime = schedule.At(im.items[i].Entry.MTime)
	}
	errs, err := im.w.Place(ctx, im.items, overwrite)
	if err != nil {
		return nil, err
	}
	schedule.Touch(im.w.Tree(), im.touched)
	// A file that was refused may be a newer source of the unchanged ones.
	if refused := slices.ContainsFunc(errs, func(err error) bool { return err != nil }); !refused {
		schedule.Touch(im.w.Tree(), makefile.Renewable(im.w.Tree(), filetime.Overtaken(files), files))
	}
	im.setNotedTimes(errs)
	return errs, nil
}

// setNotedTimes applies the notes' exact times, except to the entries that Place has refused with errs.
func (im *Import) setNotedTimes(errs []error) {
	for i, item := range im.items {
		if errs[i] != nil {
			im.unplaced[item.Path] = true
		}
	}
	filetime.Set(im.w.Tree(), slices.DeleteFunc(im.dated, func(f filetime.File) bool { return im.unplaced[f.Path] }))
}
