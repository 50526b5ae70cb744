package rendezvous

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"skerry.internal/internal/base/shellword"
)

// Marker ends the line before a remote command's own output. Login scripts may print before it.
const Marker = "--- skerry ---"

// SSHFailed is the exit code of an ssh that could not connect.
const SSHFailed = 255

// SSH runs commands on a host through the system's ssh.
type SSH struct {
	host string
	args []string
	// socket is that of the shared login, or empty if logins are not shared.
	socket string
}

// NewSSH reads the user's configuration for host. In batch mode, ssh asks for no password.
func NewSSH(ctx context.Context, host string, batch bool) SSH {
	settings, _ := exec.CommandContext(ctx, "ssh", "-G", "--", host).Output() // the real call reports errors
	s := SSH{host: host, args: []string{"-T", "-x", "-o", "ClearAllForwardings=yes"}, socket: setting(string(settings), "controlpath")}
	options := missingOptions(string(settings))
	if batch {
		options = append(options, "BatchMode=yes")
	}
	if dir := socketDir(); s.socket == "" && dir != "" {
		var more []string
		more, s.socket = sharing(ctx, host, dir)
		options = append(options, more...)
	}
	for _, option := range options {
		s.args = append(s.args, "-o", option)
	}
	return s
}

// WithoutLogin returns an SSH that can use the shared login, but cannot connect to the host.
func (s SSH) WithoutLogin() SSH {
	s.args = append([]string{"-o", "ProxyCommand=false", "-o", "ControlMaster=no"}, s.args...)
	if s.socket != "" { // its name can depend on the ProxyJump that ProxyCommand replaces
		s.args = append(s.args, "-S", s.socket)
	}
	return s
}

// Command returns a command that runs argv on the host.
func (s SSH) Command(ctx context.Context, argv ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "ssh", s.args...)
	cmd.Args = append(cmd.Args, "--", s.host, shellword.ForLogin(argv...))
	cmd.WaitDelay = time.Second // a shared connection can inherit the pipes
	return cmd
}

// setting returns a value from the output of ssh -G, or "".
func setting(settings, key string) string {
	_, rest, _ := strings.Cut("\n"+settings, "\n"+key+" ")
	value, _, _ := strings.Cut(rest, "\n")
	return strings.TrimSpace(value)
}

// missingOptions completes the user's configuration, as ssh -G prints it.
func missingOptions(settings string) (options []string) {
	if setting(settings, "remotecommand") != "" {
		options = append(options, "RemoteCommand=none")
	}
	if setting(settings, "serveraliveinterval") == "0" {
		options = append(options, "ServerAliveInterval=10")
	}
	if setting(settings, "connecttimeout") == "none" {
		options = append(options, "ConnectTimeout=20")
	}
	switch setting(settings, "loglevel") {
	case "QUIET", "SILENT", "FATAL": // only the message distinguishes a refusal from a network failure
		options = append(options, "LogLevel=ERROR")
	}
	return options
}

// socketDir returns the user's .ssh directory if it can hold a socket, whose path has 104 bytes, of which ssh adds 57.
func socketDir() string {
	home, _ := os.UserHomeDir() // Stat fails without it
	dir := filepath.Join(home, ".ssh")
	if _, err := os.Stat(dir); err != nil || runtime.GOOS == "windows" || len(dir) > 40 || shellword.Quote(dir) != dir {
		return ""
	}
	return dir
}

// sharing returns the options that let one login serve all commands, unless the user has turned that off.
// ssh -G prints "ControlPath none" like an unset value. So ssh gets a file in which the
// defaults follow the user's configuration, and reports which of them apply.
func sharing(ctx context.Context, host, dir string) (options []string, socket string) {
	options = []string{"ControlMaster=auto", "ControlPath=" + dir + "/sk-%C", "ControlPersist=1h"}
	for _, condition := range []string{"final all", "all"} { // "final" needs OpenSSH 8.0
		settings, err := evaluate(ctx, host, "Include "+dir+"/config /etc/ssh/ssh_config\nMatch "+condition+"\n"+strings.Join(options, "\n")+"\n")
		if err != nil {
			continue
		}
		socket = setting(settings, "controlpath")
		persist := setting(settings, "controlpersist")
		if socket == "" || persist == "no" || setting(settings, "controlmaster") == "false" {
			return nil, ""
		}
		return append(options[:2], "ControlPersist="+persist), socket
	}
	return nil, "" // the user's choice is unknown
}

// evaluate returns the settings that a configuration gives to host.
func evaluate(ctx context.Context, host, config string) (string, error) {
	file, err := os.CreateTemp("", "skerry-ssh-") // ssh reads it twice, so it cannot be a pipe
	if err != nil {
		return "", err
	}
	defer os.Remove(file.Name())
	defer file.Close()
	if _, err := file.WriteString(config); err != nil {
		return "", err
	}
	settings, err := exec.CommandContext(ctx, "ssh", "-G", "-F", file.Name(), "--", host).Output()
	return string(settings), err
}
