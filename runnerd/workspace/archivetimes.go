package workspace

import (
	"context"
	"slices"

	"skerry.internal/cas"
	"skerry.internal/internal/base/filetime"
	"skerry.internal/internal/format/makefile"
)

// KeepTimes makes Install give each entry its time in the archive.
func (im *Import) KeepTimes() { im.keepsTimes = true }

// placeWithTimes is Place. The entries get the times that the archive asks for, or else those that package filetime chooses.
func (im *Import) placeWithTimes(ctx context.Context, overwrite bool) ([]error, error) {
	if im.keepsTimes {
		return im.placeKeepingTimes(ctx, overwrite)
	}
	head := im.w.headView(ctx)
	// touched has the equal files that are newer at the sender.
	var files, touched []filetime.File
	for _, item := range im.items {
		if item.Entry.Type == cas.TypeFile {
			have, _ := head.entry(item.Path)
			file := filetime.File{Path: item.Path, Time: item.Entry.MTime, Changed: !same(have, item.Entry, overwrite), Replaced: have.MTime}
			if !file.Changed && have.MTime.Before(file.Time) {
				file.Changed = true
				touched = append(touched, file)
			}
			files = append(files, file)
		}
	}
	schedule := filetime.NewSchedule(slices.Concat(files, im.touched))
	for i := range im.items {
		im.items[i].Entry.MTime = schedule.At(im.items[i].Entry.MTime)
	}
	errs, err := im.place(ctx, overwrite)
	if err != nil {
		return nil, err
	}
	schedule.Touch(im.w.Tree(), im.touched)
	dest := makefile.Destination{Dir: im.w.Tree()}
	// A file that was refused may be a newer source of the unchanged ones.
	if refused := slices.ContainsFunc(errs, func(err error) bool { return err != nil }); !refused {
		schedule.Touch(im.w.Tree(), touched)
		schedule.Touch(im.w.Tree(), dest.Renewable(filetime.Overtaken(files), files))
	}
	dest.KeepOutdated(im.placed(files))
	return errs, nil
}

func (im *Import) placeKeepingTimes(ctx context.Context, overwrite bool) ([]error, error) {
	var entries []filetime.File
	for _, item := range im.items {
		if item.Entry.Type != cas.TypeSymlink {
			entries = append(entries, filetime.File{Path: item.Path, Time: item.Entry.MTime})
		}
	}
	head := im.w.headView(ctx)
	for _, note := range im.dated {
		// A command may have edited the file while the upload waited. An older time would hide that edit.
		if have, _ := head.entry(note.Path); note.Seen.IsZero() || have.MTime.Equal(note.Seen) {
			entries = append(entries, filetime.File{Path: note.Path, Time: note.Modified})
		}
	}
	errs, err := im.place(ctx, overwrite)
	if err != nil {
		return nil, err
	}
	filetime.Set(im.w.Tree(), im.placed(entries))
	filetime.NewSchedule(im.touched).Touch(im.w.Tree(), im.placed(im.touched))
	return errs, nil
}

// place notes the entries that Place refuses.
func (im *Import) place(ctx context.Context, overwrite bool) ([]error, error) {
	errs, err := im.w.Place(ctx, im.items, overwrite)
	for i, refusal := range errs {
		if refusal != nil {
			im.unplaced[im.items[i].Path] = true
		}
	}
	return errs, err
}

// placed leaves out the files at whose paths the workspace keeps its own entry.
func (im *Import) placed(files []filetime.File) []filetime.File {
	return slices.DeleteFunc(slices.Clone(files), func(f filetime.File) bool { return im.unplaced[f.Path] })
}
