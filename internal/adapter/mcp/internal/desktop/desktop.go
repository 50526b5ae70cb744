// Package desktop shows notifications and reads the clipboard with the system's own
// programs. Text reaches them only as arguments or variables, never as script.
package desktop

import (
	"context"
	"fmt"
	"html"
	"os"
	"os/exec"
	"strings"
	"time"
)

const balloon = `Add-Type -AssemblyName System.Windows.Forms, System.Drawing; $n = New-Object Windows.Forms.NotifyIcon; ` +
	`$n.Icon = [Drawing.SystemIcons]::Information; $n.Visible = $true; $n.ShowBalloonTip(5000, $env:TITLE, $env:BODY, 'Info'); sleep 3; $n.Dispose()`

// Notify shows a notification.
func Notify(ctx context.Context, title, body string) error {
	_, err := first(ctx, []string{"TITLE=" + title, "BODY=" + body}, [][]string{
		{"notify-send", "--app-name=Skerry", "--", title, strings.ReplaceAll(html.EscapeString(body), `\`, `\\`)},
		{"osascript", "-e", "on run argv", "-e", "display notification (item 3 of argv) with title (item 2 of argv)", "-e", "end run", "skerry", title, body},
		{"powershell", "-NoProfile", "-Command", balloon},
	})
	return err
}

// Clipboard returns the text on the clipboard.
func Clipboard(ctx context.Context) (string, error) {
	return first(ctx, nil, [][]string{
		{"pbpaste"}, {"wl-paste", "--no-newline", "--type", "text"}, {"xclip", "-out", "-selection", "clipboard"}, {"xsel", "--output", "--clipboard"},
		{"powershell", "-NoProfile", "-Command", "[Console]::OutputEncoding = [Text.Encoding]::UTF8; [Console]::Write((Get-Clipboard -Raw))"},
	})
}

// first returns the output of the first command that succeeds.
func first(ctx context.Context, env []string, commands [][]string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	var tried []string
	for _, argv := range commands {
		cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
		cmd.Env, cmd.WaitDelay = append(os.Environ(), env...), time.Second
		if out, err := cmd.Output(); err == nil {
			return strings.ToValidUTF8(string(out), "\uFFFD"), nil
		}
		tried = append(tried, argv[0])
	}
	return "", fmt.Errorf("none of %s is installed and working", strings.Join(tried, ", "))
}
