package cli

import (
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/options"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func agentDefaults(a *app) *cobra.Command {
	c := &cobra.Command{
		Use: "defaults [NAME]", Short: "Show or change the options that apply when a call omits them", Args: cobra.MaximumNArgs(1),
		Example: "  skerry agent defaults --concurrent --live\n  skerry agent defaults alice --memory 32G --volume imagenet\n  skerry agent defaults --unset all",
	}
	change := defaultsFlags(c)
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
		service, req := c.Defaults, change()
		req.Agent = optional(args, 0)
		if len(req.Unset) == 0 && proto.Size(req.Defaults) == 0 {
			return call(cmd, a, service.GetAgentDefaults, &skerryv1.GetAgentDefaultsRequest{Agent: req.Agent}, func(res *skerryv1.GetAgentDefaultsResponse) error {
				return a.table(defaultsRows(res.Defaults))
			})
		}
		return call(cmd, a, service.SetAgentDefaults, req, func(res *skerryv1.SetAgentDefaultsResponse) error { return a.table(defaultsRows(res.Defaults)) })
	})
	return c
}

// defaultsFlags adds the flags. Its result returns the change that they describe.
func defaultsFlags(c *cobra.Command) func() *skerryv1.SetAgentDefaultsRequest {
	d, flags := &skerryv1.AgentDefaults{}, c.Flags()
	optionFlags(c, d)
	shellModeFlag(c, &d.ShellMode)
	liveFlag(c, &d.Live)
	unset := flags.StringSlice("unset", nil, "default to remove, or all (repeatable)")
	return func() *skerryv1.SetAgentDefaultsRequest {
		for _, o := range options.Of(d.ProtoReflect().Descriptor()) {
			if flags.Changed(o.FlagName()) && !o.Field.HasPresence() { // an empty value removes the default
				*unset = append(*unset, o.Field.TextName())
			}
		}
		return &skerryv1.SetAgentDefaultsRequest{Defaults: d, Unset: *unset}
	}
}

func defaultsRows(d *skerryv1.AgentDefaults) [][]string {
	m, rows := d.ProtoReflect(), [][]string{{"OPTION", "DEFAULT"}}
	for _, o := range options.Of(m.Descriptor()) {
		value, text := m.Get(o.Field), o.Off
		switch {
		case o.Field.IsList():
			var items []string
			for i := range value.List().Len() {
				items = append(items, value.List().Get(i).String())
			}
			text = strings.Join(items, ",")
		case m.Has(o.Field) || o.Field.HasPresence():
			text = value.String()
		}
		rows = append(rows, []string{strings.ReplaceAll(o.Field.TextName(), "_", "-"), display.OrDash(text)})
	}
	return rows
}
