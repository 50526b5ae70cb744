package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func clusterJoinToken(a *app) *cobra.Command {
	req := &skerryv1.CreateJoinTokenRequest{}
	var expires time.Duration
	c := &cobra.Command{
		Use: "join-token", Short: "Create a join token for runners or coordinators", Args: cobra.NoArgs,
		Long: "Create a join token and print it once. Pass it to runnerd join or coordinator join, or save it in join_token_file.\n" +
			"With --name, only that member can use it, and it may replace an existing member of that name.",
		Example: "  skerry cluster join-token --runner --name node17 > join.token\n" +
			"  skerry cluster join-token --runner --uses 64 --name-pattern 'node[01-64]' --expires 24h\n  skerry cluster join-token --coordinator --name head2 --expires 15m",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			req.ExpiresS = uint64(expires / time.Second)
			return call(cmd, a, joinTokens{c}.create, req, func(res *skerryv1.CreateJoinTokenResponse) error {
				fmt.Fprintf(a.stderr, "%s is valid until %s\n", res.Token.Id, res.Token.Expires.AsTime().Local().Format(time.DateTime))
				return a.println(res.Secret)
			})
		}),
	}
	var runner, coordinator bool
	c.Flags().BoolVar(&runner, "runner", false, "create a token for a runner")
	c.Flags().BoolVar(&coordinator, "coordinator", false, "create a token for a coordinator")
	c.Flags().Uint32Var(&req.MaxUses, "uses", 1, "number of members that may join with it")
	c.Flags().StringVar(&req.NamePattern, "name-pattern", "", "names that may join, with *, ? and numeric ranges: 'gpu-*,node[01-64]'")
	c.Flags().StringVar(&req.Name, "name", "", "only a member of this name may use it")
	c.Flags().DurationVar(&expires, "expires", time.Hour, "lifetime of the token, at most 168h")
	c.MarkFlagsOneRequired("runner", "coordinator")
	c.MarkFlagsMutuallyExclusive("runner", "coordinator")
	c.PreRun = func(*cobra.Command, []string) {
		req.Role = "runner"
		if coordinator {
			req.Role = "coordinator"
		}
	}
	c.AddCommand(joinTokenList(a), joinTokenRevoke(a))
	return c
}

type joinTokens struct{ *client.Client }

// create discards the secret if an older coordinator ignored the requested limits.
func (c joinTokens) create(ctx context.Context, req *connect.Request[skerryv1.CreateJoinTokenRequest]) (*connect.Response[skerryv1.CreateJoinTokenResponse], error) {
	if req.Msg.MaxUses == 0 {
		return nil, errors.New("--uses: must be at least 1")
	}
	if req.Msg.MaxUses == 1 {
		req.Msg.MaxUses = 0
	}
	res, err := c.Joins.CreateJoinToken(ctx, req)
	if err == nil && (res.Msg.Token.GetMaxUses() != req.Msg.MaxUses || res.Msg.Token.GetNamePattern() != req.Msg.NamePattern) {
		return nil, errors.New("the coordinator is too old for --uses and --name-pattern; upgrade all coordinators first")
	}
	return res, err
}

func joinTokenList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List join tokens that have not expired", Example: "  skerry cluster join-token list", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Joins.ListJoinTokens, &skerryv1.ListJoinTokensRequest{}, func(res *skerryv1.ListJoinTokensResponse) error {
				rows := [][]string{{"ID", "ROLE", "NAME", "STATE", "EXPIRES"}}
				for _, t := range res.Tokens {
					rows = append(rows, []string{t.Id, t.Role, display.OrDash(cmp.Or(t.Name, t.NamePattern)), joinTokenState(t), t.Expires.AsTime().Local().Format(time.DateTime)})
				}
				return a.table(rows)
			})
		}),
	}
}

func joinTokenState(t *skerryv1.JoinToken) string {
	switch {
	case t.Revoked != nil:
		return "revoked"
	case t.Expires.AsTime().Before(time.Now()) && (t.MaxUses != 0 || t.Used == nil):
		return "expired"
	case t.MaxUses != 0:
		return fmt.Sprintf("used %d of %d", t.Uses, t.MaxUses)
	case t.Used != nil:
		return "used by " + display.OneLine(t.UsedBy)
	}
	return "good"
}

func joinTokenRevoke(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "revoke TOKEN_ID", Short: "Revoke a join token", Example: "  skerry cluster join-token revoke jt_01...", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Joins.RevokeJoinToken, &skerryv1.RevokeJoinTokenRequest{TokenId: args[0]}, func(res *skerryv1.RevokeJoinTokenResponse) error {
				return a.println(res.Token.Id, "revoked")
			})
		}),
	}
}

func clusterDeny(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "deny ROLE NAME", Short: "Revoke all certificates of a runner or coordinator", Args: cobra.ExactArgs(2),
		Long: "Permanently revoke all certificates of a runner or coordinator, effective within seconds. It can rejoin with a new join token.\n" +
			"To remove a coordinator from the cluster, use skerry cluster remove.",
		Example: "  skerry cluster deny runner node17", ValidArgs: []string{"runner", "coordinator"},
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Joins.DenyMember, &skerryv1.DenyMemberRequest{Role: args[0], Name: args[1]}, func(res *skerryv1.DenyMemberResponse) error {
				return a.printf("certificates of %s %s are denied\n", display.OneLine(res.Holder.Role), display.OneLine(res.Holder.Name))
			})
		}),
	}
}

func clusterRotateCA(a *app) *cobra.Command {
	req := &skerryv1.RotateAuthorityRequest{}
	c := &cobra.Command{
		Use: "rotate-ca", Short: "Rotate the cluster's certificate authority (CA)", Args: cobra.NoArgs,
		Long: "Rotate the CA in three steps: members trust the new CA, it starts signing, and the old CA is removed.\n" +
			"Each step starts automatically once every member with a valid certificate has completed the previous one.\n" +
			"An unreachable member delays this until its certificate expires (at most a day), unless you use --force.\n" +
			"Run the command again to see progress. Clients that use --ca-file need the new CA, which --json prints.",
		Example: "  skerry cluster rotate-ca",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Joins.RotateAuthority, req, func(res *skerryv1.RotateAuthorityResponse) error {
				return printAuthority(a, res.Authority)
			})
		}),
	}
	c.Flags().BoolVar(&req.Force, "force", false, "take the next step now; members that are behind must join again")
	return c
}

func clusterCA(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "ca", Short: "Show the cluster's CA and the certificates it issued", Example: "  skerry cluster ca", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Joins.GetAuthority, &skerryv1.GetAuthorityRequest{}, func(res *skerryv1.GetAuthorityResponse) error {
				return printAuthority(a, res.Authority)
			})
		}),
	}
}

func printAuthority(a *app, authority *skerryv1.Authority) error {
	if _, err := fmt.Fprintf(a.stdout, "generation %d, %s\n\n", authority.Generation, authority.Phase); err != nil {
		return err
	}
	rows := [][]string{{"ROLE", "NAME", "STATE", "KNOWS", "EXPIRES"}}
	for _, h := range authority.Holders {
		state := "good"
		if h.Denied != nil && !h.Issued.AsTime().After(h.Denied.AsTime()) {
			state = "denied"
		}
		rows = append(rows, []string{h.Role, h.Name, state, fmt.Sprint(h.Generation), h.Expires.AsTime().Local().Format(time.DateTime)})
	}
	return a.table(rows)
}
