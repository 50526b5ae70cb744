package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/filecopy"
	"skerry.internal/internal/adapter/instanceio"
	"skerry.internal/proto/ids"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func isInstance(id string) bool { return strings.HasPrefix(id, string(ids.Instance)+"_") }

// instancePath splits ID:PATH. The ID is empty for a local path.
func instancePath(operand string) (id, name string) {
	if id, name, ok := strings.Cut(operand, ":"); ok && isInstance(id) && !strings.ContainsAny(id, `/\.`) {
		return id, cmp.Or(name, ".")
	}
	return "", operand
}

func instanceLs(a *app) *cobra.Command {
	var user string
	c := &cobra.Command{
		Use: "ls ID[:PATH]", Short: "List a directory of an instance", Example: "  skerry instance ls in_01...:/etc", Args: cobra.RangeArgs(1, 2),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			id, name, _ := strings.Cut(args[0], ":")
			res, err := instanceio.Files{API: c.InstanceFiles, Instance: id, User: user}.List(cmd.Context(), cmp.Or(optional(args, 1), name, "."))
			if err != nil {
				return err
			}
			files := res.Entries
			if res.File.GetType() != instanceio.Directory {
				files = append(files, res.File)
			}
			var rows [][]string
			for _, f := range files {
				name := f.GetName()
				if f.GetType() == instanceio.Symlink {
					name += " -> " + f.Target
				}
				rows = append(rows, []string{f.GetType(), fmt.Sprintf("%04o", f.GetMode()), fmt.Sprintf("%d:%d", f.GetUid(), f.GetGid()), fmt.Sprint(f.GetSize()), display.Stamp(f.GetModified()), name})
			}
			return a.print(res, func() error { return a.table(rows) })
		}),
	}
	c.Flags().StringVar(&user, "user", "", "user who reads (default: root)")
	return c
}

// instanceCopier is one run of instance cp.
type instanceCopier struct {
	app      *app
	files    instanceio.Files
	times    filecopy.DownloadTimes
	failures []error
}

func instanceCopy(a *app) *cobra.Command {
	p := &instanceCopier{app: a}
	c := &cobra.Command{
		Use: "cp SOURCE... DEST", Short: "Copy files or directories to or from an instance", Args: cobra.MinimumNArgs(2),
		Long: "Copy files or directories to or from an instance, as cp -r does. Write a path in the instance as ID:PATH; a relative one starts at its working directory.\n" +
			"DIR/. copies a directory's contents, and - is standard input or output. Existing files are replaced.",
		Example: "  skerry instance cp --user root tests in_01...:/\n  skerry instance cp in_01...:/logs/. results\n  skerry instance cp in_01...:/etc/os-release -",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			p.files.API = c.InstanceFiles
			return p.run(cmd.Context(), args)
		}),
	}
	c.Flags().StringVar(&p.files.User, "user", "", "user who reads, or who writes and owns the files (default: root reads, and the instance's user writes)")
	c.Flags().BoolP("recursive", "r", false, "has no effect: directories are always copied with their contents")
	return c
}

func (p *instanceCopier) run(ctx context.Context, args []string) error {
	sources, dest, err := copyOperands(args)
	if err != nil {
		return err
	}
	to, dest := instancePath(dest)
	for _, source := range sources {
		if from, _ := instancePath(source); (from == "") == (to == "") {
			return errors.New("either the sources or the destination must be in an instance, written as ID:PATH")
		}
	}
	defer p.times.Finish()
	for _, source := range sources {
		from, name := instancePath(source)
		copyOne := p.put
		if p.files.Instance = cmp.Or(from, to); from != "" {
			copyOne = p.get
		}
		if err := copyOne(ctx, name, dest, len(sources) > 1); err != nil {
			p.failures = append(p.failures, err)
		}
		if ctx.Err() != nil {
			break
		}
	}
	return p.app.failAll(p.failures)
}

// target returns the path that a source gets. A final slash asks for a directory, except
// that a single directory then becomes dest itself.
func target(source, dest string, sourceIsDir, destIsDir, several bool) (string, error) {
	switch {
	case destIsDir || strings.HasSuffix(dest, "/") && (several || !sourceIsDir):
		return strings.TrimRight(dest, "/") + "/" + copyName(source), nil
	case several:
		return "", notADirectory(dest)
	}
	return strings.TrimRight(dest, "/"), nil
}

func (p *instanceCopier) put(ctx context.Context, source, dest string, several bool) error {
	if source == "-" {
		return p.putFile(ctx, source, dest)
	}
	info, err := os.Stat(source)
	if err != nil {
		return err
	}
	there, err := p.files.Stat(ctx, dest)
	if err != nil && connect.CodeOf(err) != connect.CodeNotFound {
		return err
	}
	if dest, err = target(source, dest, info.IsDir(), there.GetType() == instanceio.Directory, several); err != nil {
		return err
	}
	if !info.IsDir() {
		return p.putFile(ctx, source, dest)
	}
	packer := filecopy.Packer{Times: true}
	packer.AddContents(source)
	shown := p.app.progress(dest, packer.Bytes)
	archive := instanceio.Pipe(func(w io.Writer) error { return packer.Pack(w, shown) })
	_, err = p.files.Write(ctx, &skerryv1.WriteInstanceFileRequest{Path: dest, Archive: true}, archive)
	_ = archive.Close()
	shown.clear()
	p.failures = append(p.failures, packer.Skipped...)
	return err
}

func (p *instanceCopier) putFile(ctx context.Context, source, dest string) error {
	in, info, err := p.app.openInput(source)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()
	shown := p.app.progress(dest, info.size)
	defer shown.clear()
	_, err = p.files.Write(ctx, &skerryv1.WriteInstanceFileRequest{Path: dest, Mode: info.mode}, io.TeeReader(in, shown))
	return err
}

// get copies one source. Its local name comes from the command line, never from the instance.
func (p *instanceCopier) get(ctx context.Context, source, dest string, several bool) error {
	info, err := p.files.Stat(ctx, source)
	if err != nil {
		return err
	}
	isDir := info.GetType() == instanceio.Directory
	content, err := p.files.Open(ctx, source, isDir)
	if err != nil {
		return err
	}
	defer func() { _ = content.Close() }()
	if dest == "-" {
		_, err := io.Copy(p.app.stdout, content)
		return err
	}
	if dest, err = target(source, dest, isDir, isLocalDir(dest), several); err != nil {
		return err
	}
	parent, name := path.Split(dest)
	parent = filepath.FromSlash(cmp.Or(parent, "./"))
	if err := os.MkdirAll(parent, 0o777); err != nil {
		return err
	}
	var watch filecopy.RuleWatch
	defer func() { p.app.warnAll(watch.Warnings(ctx)) }()
	backups := p.app.newBackups()
	defer func() { p.app.noteBackups(backups.Finish()) }()
	shown := p.app.progress(source, 0)
	defer shown.clear()
	if isDir {
		skipped, err := filecopy.UnpackContents(content, parent, name, shown, &watch, backups, &p.times)
		p.failures = append(p.failures, skipped...)
		return err
	}
	if old, err := os.Lstat(dest); err == nil && (path.Dir(dest) == "/dev" || old.Mode()&(fs.ModeDevice|fs.ModeNamedPipe) != 0) {
		return fmt.Errorf("%s is a device or pipe; copy to - and redirect the output", dest)
	}
	watch.Note(dest)
	return p.times.Write(dest, info.GetModified().AsTime(), func() error {
		return backups.Write(dest, fs.FileMode(info.GetMode()&0o755), func(f *os.File) error {
			_, err := io.Copy(io.MultiWriter(f, shown), content)
			return err
		})
	})
}
