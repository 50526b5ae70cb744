package files

import (
	"errors"
	"os"

	"skerry.internal/internal/linux/bindcopy"
)

var (
	errConflict  = errors.New("conflict: both the client and a container changed it; move the client's version away to get the container's")
	errLocked    = errors.New("conflict: a container changed it, and a program of the client has locked it; close it there")
	errProtected = errors.New("a container changed it, but it belongs to another user, and you cannot write to it")
	errDoubted   = errors.New("the runner failed, so its copy may be damaged")
	errHidden    = errors.New("it is among Skerry's credentials or state, which a container cannot write")
	errUnnamed   = errors.New("its name is not UTF-8, which a container from an earlier release cannot copy back")
)

// action is what a pull does with a name on the client.
type action int

const (
	// keep leaves the client's newer version, and adjust changes only the mode and time.
	keep action = iota
	adjust
	add
	// replace gives the name a new inode, and overwrite keeps it. Each does as the container did.
	replace
	overwrite
	// rescue replaces a file whose overwriting was interrupted, and keeps that under another name.
	rescue
	remove
)

// change is an action on one name.
type change struct {
	name   string
	action action
	source source
	// found is the client's stamp when the action was chosen. want and digest are the container's version.
	found, want stamp
	digest      string
	old         record
	// staged is where the new version is, in stage. If nested is set, it moves with its new directory.
	stage          source
	staged         string
	nested, filled bool
	// appended is what extend has added. displaced is where install has put the old version.
	appended  int64
	displaced string
}

// needsDigest reports whether a file may be equal to its record or to the client's.
func (c *change) needsDigest() bool {
	sameSize := func(s stamp) bool { return s.Type == bindcopy.File && s.Size == c.want.Size }
	return c.want.Type == bindcopy.File && c.digest == "" && (sameSize(c.found) || sameSize(c.old.Container))
}

// choose compares the three versions of a name.
func (c *change) choose() (action, error) {
	was := c.old.Container
	sameContent := c.want.Type == was.Type && c.want.Link == was.Link && c.digest == c.old.Digest && (c.digest != "" || was.Type != bindcopy.File)
	rewritten := c.want.Time != was.Time || c.want.Inode != was.Inode
	switch {
	case c.want.Type == unnamed:
		return keep, errUnnamed
	case c.want.Type == bindcopy.Missing:
		return c.chooseRemoval()
	case c.source.has(c.name, c.found, record{Client: c.want, Digest: c.digest}):
		return adjust, nil
	case sameContent && !c.old.Writing && (c.found.Type != bindcopy.Missing || !rewritten):
		return keep, nil
	case c.old.Digest == "" && c.want.Equal(was) && !c.old.Doubted: // its push was cut off
		return keep, nil
	case c.old.Doubted:
		return keep, errDoubted
	case c.found.Type == bindcopy.Missing:
		return add, nil
	case c.source.has(c.name, c.found, c.old):
		return c.chooseReplacement()
	case c.old.Writing:
		return rescue, nil
	}
	return keep, errConflict
}

// noteArrival completes the record of a version that an interrupted pull has given the client.
func (c *change) noteArrival() {
	if c.old.Arriving != "" && c.found.Type == bindcopy.File && c.source.has(c.name, c.found, record{Client: c.found, Digest: c.old.Arriving}) {
		c.old.Client, c.old.Digest = c.found, c.old.Arriving
	}
}

func (c *change) chooseRemoval() (action, error) {
	switch {
	case c.old.Spared || c.found.Type == bindcopy.Missing || !c.source.has(c.name, c.found, c.old):
		return keep, nil
	case c.old.Doubted:
		return keep, errDoubted
	}
	return remove, nil
}

func (c *change) chooseReplacement() (action, error) {
	sameFile := c.found.Type == bindcopy.File && c.want.Type == bindcopy.File && (c.want.Inode == c.old.Container.Inode || c.old.Container.Inode == 0)
	if sameFile && c.source.check(c.name, os.O_WRONLY, func(*os.File) bool { return true }) {
		return overwrite, nil
	}
	if sameFile && c.source.check(c.name, os.O_RDONLY, isAnothers) {
		return keep, errProtected
	}
	return replace, nil
}
