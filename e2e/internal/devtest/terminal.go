package devtest

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/testkit/waittest"
)

// Console is a skerry command that runs in a terminal of the test's own.
type Console struct {
	D      *Dev
	Master *os.File
	Slave  *os.File
	Cmd    *exec.Cmd

	mu  sync.Mutex
	out bytes.Buffer
}

// NewConsole starts skerry with the arguments in a terminal of 30 x 100.
func (d *Dev) NewConsole(args ...string) *Console {
	d.T.Helper()
	c := &Console{D: d}
	c.OpenTerminal()
	c.Cmd = exec.Command(filepath.Join(BinDir, "skerry"), args...)
	c.Cmd.Env = append(d.Env(), "TERM=vt100")
	c.Cmd.Stdin, c.Cmd.Stdout, c.Cmd.Stderr = c.Slave, c.Slave, c.Slave
	c.Cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := c.Cmd.Start(); err != nil {
		d.T.Fatal(err)
	}
	go c.Read()
	d.T.Cleanup(func() {
		_ = c.Cmd.Process.Kill()
		_ = c.Slave.Close()
		_ = c.Master.Close()
		if d.T.Failed() {
			d.T.Logf("the terminal of skerry %s:\n%q", strings.Join(args, " "), c.Text())
		}
	})
	return c
}

func (c *Console) OpenTerminal() {
	c.D.T.Helper()
	var err error
	if c.Master, err = os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		c.D.T.Fatal(err)
	}
	fd := int(c.Master.Fd())
	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		c.D.T.Fatal(err)
	}
	n, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		c.D.T.Fatal(err)
	}
	if c.Slave, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		c.D.T.Fatal(err)
	}
	c.Resize(30, 100)
}

func (c *Console) Resize(rows, cols uint16) {
	c.D.T.Helper()
	if err := unix.IoctlSetWinsize(int(c.Master.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Row: rows, Col: cols}); err != nil {
		c.D.T.Fatal(err)
	}
}

func (c *Console) Read() {
	buf := make([]byte, 4096)
	for {
		n, err := c.Master.Read(buf)
		c.mu.Lock()
		c.out.Write(buf[:n])
		c.mu.Unlock()
		if err != nil {
			return
		}
	}
}

func (c *Console) Text() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.out.String()
}

func (c *Console) Write(keys string) {
	c.D.T.Helper()
	if _, err := c.Master.WriteString(keys); err != nil {
		c.D.T.Fatal(err)
	}
}

func (c *Console) Await(text string) {
	c.D.T.Helper()
	c.D.Eventually(fmt.Sprintf("%q on the terminal", text), func() bool { return strings.Contains(c.Text(), text) })
}

// End waits for the command's end, after which the terminal must be as before.
func (c *Console) End() int {
	c.D.T.Helper()
	done := make(chan error, 1)
	go func() { done <- c.Cmd.Wait() }()
	select {
	case err := <-done:
		var exit *exec.ExitError
		if err != nil && !errors.As(err, &exit) {
			c.D.T.Fatal(err)
		}
	case <-time.After(waittest.Limit(c.D.T)):
		text := c.Text()
		c.D.T.Fatalf("the command does not end; last on the terminal: %q", text[max(0, len(text)-200):])
	}
	mode, err := unix.IoctlGetTermios(int(c.Slave.Fd()), unix.TCGETS)
	if err != nil || mode.Lflag&(unix.ICANON|unix.ECHO|unix.ISIG) != unix.ICANON|unix.ECHO|unix.ISIG {
		c.D.T.Errorf("the terminal was left raw: %+v, %v", mode, err)
	}
	return c.Cmd.ProcessState.ExitCode()
}
