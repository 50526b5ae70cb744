package supervisor

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// checkBindsFlag, before init's other arguments, names a file of NUL-terminated
// pairs: an inherited descriptor and the path at which it must be mounted.
const checkBindsFlag = "--check-binds"

// checkBinds detects a source that was replaced while bubblewrap mounted it by
// path, as --bind-fd does in later versions. It closes the descriptors.
func checkBinds(list string) error {
	text, err := os.ReadFile(list)
	if err != nil {
		return fmt.Errorf("check mounts: %w", err)
	}
	for pairs := strings.Split(string(text), "\x00"); len(pairs) > 2; pairs = pairs[2:] {
		if err := checkBind(pairs[0], pairs[1]); err != nil {
			return fmt.Errorf("check the mount at %s: %w", pairs[1], err)
		}
	}
	return nil
}

func checkBind(source, target string) error {
	fd, err := strconv.Atoi(source)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	var want, got unix.Stat_t
	if err := errors.Join(unix.Fstat(fd, &want), unix.Stat(target, &got)); err != nil {
		return err
	}
	if got.Dev != want.Dev || got.Ino != want.Ino {
		return errors.New("its source is a symbolic link or was replaced during the launch")
	}
	return nil
}
