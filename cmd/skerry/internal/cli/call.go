package cli

import (
	"context"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
)

// connect returns a client for the flags, the environment and the context file.
func (a *app) connect() (*client.Client, error) {
	cfg, err := a.loadConfig()
	if err != nil {
		return nil, err
	}
	return client.New(cfg)
}

// connected makes the RunE of a command that calls the cluster.
func (a *app) connected(run func(*cobra.Command, *client.Client, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		c, err := a.connect()
		if err != nil {
			return err
		}
		defer c.Close()
		return run(cmd, c, args)
	}
}

type unary[Req, Res any] = func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error)

// call sends req and prints the response: as JSON with --json, otherwise with show.
func call[Req, Res any](cmd *cobra.Command, a *app, method unary[Req, Res], req *Req, show func(*Res) error) error {
	res, err := method(cmd.Context(), connect.NewRequest(req))
	if err != nil {
		return err
	}
	return a.print(res.Msg, func() error { return show(res.Msg) })
}

// silent is the text form of a response that has none.
func silent[Res any](*Res) error { return nil }

func pageFlag(c *cobra.Command, token *string) {
	c.Flags().StringVar(token, "page", "", "page token printed by the previous call")
}
