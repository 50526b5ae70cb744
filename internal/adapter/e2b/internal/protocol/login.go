package protocol

// SystemPath is the PATH of an image that sets none.
const SystemPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

// KeepPathFile sorts first, so that the other profiles can add to PATH.
const KeepPathFile = "/etc/profile.d/00-e2b-path.sh"

// KeepPath is the content of KeepPathFile. Every command runs in a login shell, so under bash it starts no process.
const KeepPath = `# Written by Skerry. Restore the PATH that this shell was given, if /etc/profile has replaced it.
_e2b_pair=
if [ ! -r /proc/$$/environ ]; then
	:
elif [ -n "${BASH_VERSION-}" ]; then
	while IFS= read -r -d '' _e2b_pair; do
		case $_e2b_pair in PATH=*) break ;; esac
	done </proc/$$/environ
else
	_e2b_pair=$(tr '\0\n' '\n ' </proc/$$/environ | sed -n '/^PATH=/p')
fi
case $_e2b_pair in
PATH=` + SystemPath + `) ;;
PATH=?*) export "$_e2b_pair" ;;
esac
unset _e2b_pair
`

// maxVariables is an older runner's limit for an instance, and for a command. Only the caller may pass it.
const maxVariables = 100

// WithVariable sets one of E2B's own variables in env, which may be nil. The caller's variables take precedence.
func WithVariable(env map[string]string, name, value string) map[string]string {
	if env == nil {
		env = map[string]string{}
	}
	if _, set := env[name]; !set && len(env) != maxVariables {
		env[name] = value
	}
	return env
}
