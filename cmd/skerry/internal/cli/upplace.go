package cli

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/cmd/skerry/internal/personal"
	"skerry.internal/cmd/skerry/internal/remote"
	"skerry.internal/internal/base/clientfile"
	"skerry.internal/internal/base/rendezvous"
	"skerry.internal/internal/base/shellword"
)

// placeFlags say which personal cluster a command means.
type placeFlags struct {
	dir, ssh, archive string
	// hops counts the ssh connections that led to this process. Its result then goes to the caller.
	hops int
}

func (f *placeFlags) register(c *cobra.Command) {
	c.Flags().StringVar(&f.dir, "dir", "", "directory with the cluster's configuration and data (default: that of the saved context, or skerry/up in $XDG_DATA_HOME or ~/.local/share)")
	c.Flags().StringVar(&f.ssh, "ssh", "", "host of the cluster, as you name it to ssh (default: that of the saved context, unless --dir is given)")
	c.Flags().IntVar(&f.hops, "hops", 0, "")
	_ = errors.Join(c.Flags().MarkHidden("hops"), c.MarkFlagDirname("dir")) // the flags exist
}

func (f *placeFlags) given() bool { return f.dir != "" || f.ssh != "" || f.hops > 0 }

// savedPlace is zero unless the context file names a personal cluster.
func (a *app) savedPlace() rendezvous.Place {
	file, _ := clientfile.ContextPath(a.config.ContextFile) // without a path there is no context
	return personal.PlaceOf(file)
}

// place has no directory if it means another host's default.
func (a *app) place(f *placeFlags) rendezvous.Place {
	p := rendezvous.Place{Dir: f.dir, Host: f.ssh}
	if saved := a.savedPlace(); !f.given() || f.dir == "" && f.ssh != "" && f.ssh == saved.Host {
		p = saved
	}
	if p.Host != "" {
		p.Dir = strings.TrimPrefix(p.Dir, "~/") // ssh starts in the home directory
		return p
	}
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(p.Dir, "~/") { // a shell leaves it in --dir=~/x
		p.Dir = filepath.Join(home, p.Dir[2:])
	}
	p.Dir = cmp.Or(p.Dir, defaultData("up"))
	return p
}

// onCluster runs a command's work on the host that has the cluster's daemons, and returns its result.
func onCluster[T any](cmd *cobra.Command, a *app, f *placeFlags, work func(*personal.Cluster) (T, error)) (result T, err error) {
	if p := a.place(f); p.Host != "" {
		err = a.overSSH(cmd, f, p, &result)
	} else {
		result, err = atSite(cmd, a, f, p.Dir, work)
	}
	if errors.Is(err, remote.ErrReported) {
		err = &exitError{code: exitOwnError}
	}
	return result, err
}

// atSite repeats the command on another login node if the daemons run there.
func atSite[T any](cmd *cobra.Command, a *app, f *placeFlags, dir string, work func(*personal.Cluster) (T, error)) (result T, _ error) {
	if a.Host == nil {
		return result, errors.New("a cluster needs Linux; add --ssh HOST")
	}
	c, err := personal.Open(dir, a.stderr)
	if err != nil {
		return result, err
	}
	result, err = work(c)
	other, elsewhere := errors.AsType[*personal.ElsewhereError](err)
	self, selfErr := os.Executable()
	if !elsewhere || f.hops >= 2 || selfErr != nil {
		return result, err
	}
	fmt.Fprintf(a.stderr, "skerry: the cluster runs on %s; trying ssh\n", display.OneLine(other.Host))
	host := remote.Host{Name: other.Host, Batch: true, Stderr: a.stderr}
	if remoteErr := host.Call(cmd.Context(), &result, self, forwarded(cmd, c.Dir, 2)...); remoteErr == nil || errors.Is(remoteErr, remote.ErrReported) {
		return result, remoteErr
	}
	return result, err
}

func (a *app) overSSH(cmd *cobra.Command, f *placeFlags, p rendezvous.Place, result any) error {
	host := remote.Host{Name: p.Host, Stderr: a.stderr, Unattended: cmd.Name() == "status" && !term.IsTerminal(int(a.stdin.Fd()))}
	site, err := host.Inspect(cmd.Context(), p.Dir)
	if err != nil {
		return err
	}
	program := site.Program
	if cmd.Name() == "up" && (f.ssh != "" || f.archive != "" || program == "") {
		self, _ := os.Executable() // without it, only --archive is found
		release, err := remote.FindRelease(f.archive, filepath.Dir(self), site.Arch)
		if err == nil {
			program, err = host.Install(cmd.Context(), site, release)
		}
		if err != nil && (program == "" || !errors.Is(err, remote.ErrNoRelease)) {
			return err
		}
	}
	if program == "" {
		return fmt.Errorf("%s has no such cluster; name its --dir, or start one with: skerry up --ssh %s", p.Host, shellword.Quote(p.Host))
	}
	return host.Call(cmd.Context(), result, program, forwarded(cmd, p.Dir, 1)...)
}

// forwarded returns the command line for another host.
func forwarded(cmd *cobra.Command, dir string, hops int) []string {
	args := []string{cmd.Name(), "--dir=" + dir, fmt.Sprint("--hops=", hops)}
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if slices.Contains([]string{"dir", "hops", "ssh", "archive", "context", "token", "endpoint", "ca-file"}, flag.Name) {
			return
		}
		values := []string{flag.Value.String()}
		if list, ok := flag.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, value := range values {
			args = append(args, "--"+flag.Name+"="+value)
		}
	})
	return args
}

func dialCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: rendezvous.DialCommand + " DIR", Short: "Connect standard input and output to a personal cluster", Hidden: true, Args: cobra.ExactArgs(1),
		Example: "  skerry " + rendezvous.DialCommand + " ~/.local/share/skerry/up",
		RunE: func(cmd *cobra.Command, args []string) error {
			return rendezvous.Relay(cmd.Context(), args[0], a.stdin, a.stdout)
		},
	}
}
