package cli

import (
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/debugbundle"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/base/clientfile"
)

func debugCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "debug", Short: "Collect information for a bug report (admin only)", Example: "  skerry debug bundle"}
	return group(c, debugBundle(a))
}

func debugBundle(a *app) *cobra.Command {
	var path string
	c := &cobra.Command{
		Use: "bundle [NAME...]", Short: "Save the state of the cluster and its daemons in one archive",
		Long: "Save the cluster's status and each daemon's configuration, recent log, metrics, goroutines and doctor report in a .tar.gz file.\n" +
			"Credentials are redacted. Unreachable daemons are listed in the archive's summary.json.\n" + daemonNames + " The default is all daemons.",
		Example: "  skerry debug bundle\n  skerry debug bundle --output node17.tar.gz coordinator/ node17",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if path == "" {
				path = "skerry-debug-" + time.Now().UTC().Format("20060102T150405Z") + ".tar.gz"
			}
			var summary debugbundle.Summary
			err := clientfile.WriteSecret(path, func(out io.Writer) (err error) {
				summary, err = debugbundle.Write(cmd.Context(), out, c, a.Version, args)
				return err
			})
			if err != nil {
				return err
			}
			if a.json {
				return a.printJSON(map[string]any{"file": path, "files": summary.Files, "missing": summary.Missing})
			}
			for _, m := range summary.Missing {
				_, _ = fmt.Fprintf(a.stderr, "skerry: %s is missing: %s\n", display.OneLine(m.Name), display.OneLine(m.Reason))
			}
			return a.printf("%s: %d files\n", path, summary.Files)
		}),
	}
	c.Flags().StringVarP(&path, "output", "o", "", "file to write (default: skerry-debug-TIME.tar.gz)")
	return c
}
