// Package loginshell gives a bash script the variables and functions of a login.
//
// bash -l is not enough. Where users cannot change their shell, many end their profile with
// "exec tcsh -l" or the like, and a login shell then never reaches the script.
package loginshell

// ForFile starts a script in a file, and ForCommand one that is passed to bash -c.
// What precedes them in the script may run twice.
const (
	ForFile    = probe + `exec "$BASH" -l "$0" "$@"` + readProfiles
	ForCommand = probe + `exec "$BASH" -lc "$BASH_EXECUTION_STRING" "$0" "$@"` + readProfiles
)

// probe tests whether a login shell runs its command. It uses an exit code, because
// a profile's background process could keep a pipe open.
const probe = `if ! shopt -q login_shell; then
  "$BASH" -lc '(exit 73)' </dev/null >/dev/null 2>&1
  [ $? != 73 ] || `

// readProfiles reads the files that bash -l would, but does not let them end the shell.
const readProfiles = `
  # The login profile starts another shell, so read it without that step.
  # shellcheck disable=SC1090,SC1091,SC2317
  {
    exec() { :; }; exit() { :; }; logout() { :; }
    [ ! -r /etc/profile ] || . /etc/profile
    for skerry_profile in ~/.bash_profile ~/.bash_login ~/.profile; do
      if [ -r "$skerry_profile" ]; then . "$skerry_profile"; break; fi
    done
    unset -f exec exit logout
  } </dev/null
fi
`
