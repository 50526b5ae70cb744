// Package tmpfs reads the options of docker run --tmpfs. No text of the caller reaches the kernel.
package tmpfs

import (
	"fmt"
	"math"
	"strconv"
	"strings"
)

// Options describe a tmpfs. It is always nosuid and nodev.
type Options struct {
	// Bytes and Inodes are 0 for the kernel's defaults. Percent is a size as a part of the host's memory.
	Bytes   uint64 `json:"bytes,omitempty"`
	Percent uint64 `json:"percent,omitempty"`
	Inodes  uint64 `json:"inodes,omitempty"`
	// Mode is nil for that of the directory that the mount covers.
	Mode     *uint64 `json:"mode,omitempty"`
	UID      uint64  `json:"uid,omitempty"`
	GID      uint64  `json:"gid,omitempty"`
	Exec     bool    `json:"exec,omitempty"`
	ReadOnly bool    `json:"readOnly,omitempty"`
}

// Parse reads a list with commas. The last of two conflicting options applies.
func Parse(text string) (o Options, _ error) {
	for option := range strings.SplitSeq(text, ",") {
		if err := o.set(option); err != nil {
			return o, fmt.Errorf("%.64q is not an option of a tmpfs", option)
		}
	}
	return o, nil
}

func (o *Options) set(option string) (err error) {
	switch option {
	case "exec", "noexec":
		o.Exec = option == "exec"
		return nil
	case "ro", "rw":
		o.ReadOnly = option == "ro"
		return nil
	case "", "defaults", "suid", "nosuid", "dev", "nodev", "sync", "async", "dirsync", "private", "rprivate",
		"atime", "noatime", "diratime", "nodiratime", "relatime", "norelatime", "strictatime", "nostrictatime":
		return nil
	}
	switch name, value, _ := strings.Cut(option, "="); name {
	case "size":
		o.Bytes, o.Percent = 0, 0
		if percent, ok := strings.CutSuffix(value, "%"); ok {
			o.Percent, err = strconv.ParseUint(percent, 10, 8)
		} else {
			o.Bytes, err = parseCount(value)
		}
	case "nr_inodes":
		o.Inodes, err = parseCount(value)
	case "mode":
		o.Mode = new(uint64)
		*o.Mode, err = strconv.ParseUint(value, 8, 12)
	case "uid":
		o.UID, err = strconv.ParseUint(value, 10, 32)
	case "gid":
		o.GID, err = strconv.ParseUint(value, 10, 32)
	default:
		err = strconv.ErrSyntax
	}
	return err
}

func parseCount(text string) (uint64, error) {
	shift := 0
	for i, unit := range []string{"k", "m", "g", "t"} {
		if number, ok := strings.CutSuffix(strings.ToLower(text), unit); ok {
			text, shift = number, 10*(i+1)
			break
		}
	}
	n, err := strconv.ParseUint(text, 10, 63)
	if n > math.MaxInt64>>shift {
		return 0, strconv.ErrRange
	}
	return n << shift, err
}

// Limit lowers the size to most, unless that is 0.
func (o *Options) Limit(most uint64) {
	if most > 0 && (o.Bytes == 0 || o.Bytes > most) {
		o.Bytes, o.Percent = most, 0
	}
}

// Data returns the last argument of mount(2).
func (o *Options) Data() string {
	data := fmt.Sprintf("uid=%d,gid=%d", o.UID, o.GID)
	if o.Mode != nil {
		data += fmt.Sprintf(",mode=%o", *o.Mode)
	}
	if o.Bytes > 0 {
		data += fmt.Sprint(",size=", o.Bytes)
	}
	if o.Percent > 0 {
		data += fmt.Sprint(",size=", o.Percent, "%")
	}
	if o.Inodes > 0 {
		data += fmt.Sprint(",nr_inodes=", o.Inodes)
	}
	return data
}
