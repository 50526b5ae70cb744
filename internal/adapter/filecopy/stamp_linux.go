package filecopy

import (
	"io/fs"
	"syscall"
)

func stampOf(info fs.FileInfo) stamp {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return stamp{}
	}
	return stamp{int64(st.Dev), int64(st.Ino), info.Size(), info.ModTime().UnixNano(), st.Ctim.Nano()}
}
