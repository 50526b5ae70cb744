package cli

import (
	"errors"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/api/tokenrole"
	"skerry.internal/internal/api/toolpolicy"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func tokenCommand(a *app) *cobra.Command {
	c := &cobra.Command{Use: "token", Short: "Create, list and revoke tokens", Example: "  skerry token create --agent alice --expires 720h"}
	return group(c, tokenCreate(a), tokenShow(a), tokenList(a), tokenRevoke(a))
}

func tokenCreate(a *app) *cobra.Command {
	req := &skerryv1.CreateTokenRequest{}
	var agent, runner, metrics string
	var admin bool
	var expires time.Duration
	c := &cobra.Command{
		Use: "create", Short: "Create a token and print its secret once", Args: cobra.NoArgs,
		Long: "Create a token and print its secret once. An admin can create any token. An agent can create tokens for itself and its\n" +
			"children; a new name becomes a child. These never exceed its own token's permissions, runners, network policies or lifetime,\n" +
			"and are revoked with it.",
		Example: "  skerry token create --agent alice --project genomics --expires 720h\n  skerry token create --agent alice --network pypi --network conda\n  skerry token create --agent helper --permission shell --runner-scope 'gpu-*' --expires 2h\n  skerry token create --agent flow --profile relavium --allow-command 'make test'\n  skerry token create --runner node17\n  skerry token create --metrics prometheus",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			switch {
			case metrics != "" && (agent != "" || runner != "" || admin):
				return errors.New("--metrics cannot be combined with --agent, --runner or --admin")
			case metrics != "":
				req.Role, req.Subject = tokenrole.Metrics, metrics
			case (agent == "") == (runner == ""):
				return errors.New("give exactly one of --agent and --runner, or --metrics")
			case runner != "":
				req.Role, req.Subject = skerryv1.RoleRunner, runner
			case admin:
				req.Role, req.Subject = skerryv1.RoleAdmin, agent
			default:
				req.Role, req.Subject = skerryv1.RoleAgent, agent
			}
			if expires < 0 || (expires > 0 && expires < time.Second) {
				return errors.New("expires: must be at least 1s")
			}
			req.ExpiresS = uint64(expires / time.Second)
			return call(cmd, a, createToken(c), req, func(res *skerryv1.CreateTokenResponse) error {
				return a.println(res.Secret)
			})
		}),
	}
	c.Flags().StringVar(&agent, "agent", "", "agent that the token is for")
	c.Flags().StringVar(&runner, "runner", "", "runner that the token is for")
	c.Flags().StringVar(&metrics, "metrics", "", "Prometheus server that the token is for; it can only read metrics")
	c.Flags().BoolVar(&admin, "admin", false, "give the agent's token the admin role")
	c.Flags().StringVar(&req.Project, "project", "", "project of a new agent")
	c.Flags().DurationVar(&expires, "expires", 0, "lifetime of the token, such as 720h (default: until revoked)")
	c.Flags().StringSliceVar(&req.NetworkPolicies, "network", nil, "network policy that the token may use (repeatable)")
	c.Flags().StringSliceVar(&req.Permissions, "permission", nil, "permission in addition to files: shell, environments, npu or transfer (repeatable; default: these four); or host-ports, which alone adds to the default")
	c.Flags().StringSliceVar(&req.Runners, "runner-scope", nil, "runner that the agent's token may use, by name or pattern (repeatable; default: all)")
	c.Flags().StringVar(&req.Parent, "parent", "", "parent of a new agent (admin only)")
	c.Flags().StringVar(&req.Profile, "profile", "", "relavium: only its tools, no commands or HTTP requests without an allowlist, and approval for git_commit")
	choices(c, "profile", toolpolicy.Relavium)
	req.Policy = policyFlags(c)
	choices(c, "permission", "files", "shell", "environments", "npu", "transfer")
	c.Flags().StringVar(&req.Description, "description", "", "description of the token")
	return c
}

func tokenShow(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "show", Short: "Show the current token's owner and permissions", Example: "  skerry token show", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Tokens.GetOwnToken, &skerryv1.GetOwnTokenRequest{}, func(res *skerryv1.GetOwnTokenResponse) error {
				t := res.Token
				return a.table(append([][]string{{"ID", t.Id}, {"ROLE", t.Role}, {"FOR", display.OrDash(t.Subject)}, {"PROJECT", display.OrDash(t.Project)}, {"EXPIRES", display.Stamp(t.Expires)},
					{"CAN USE NOW", strings.Join(res.Offered, ",")}, {"RUNNERS", display.OrDash(strings.Join(t.Runners, ","))}, {"NETWORK", display.OrDash(strings.Join(t.NetworkPolicies, ","))}}, policyRows(res.Policies)...))
			})
		}),
	}
}

func tokenList(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List tokens, without their secrets", Example: "  skerry token list", Args: cobra.NoArgs,
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, _ []string) error {
			return call(cmd, a, c.Tokens.ListTokens, &skerryv1.ListTokensRequest{}, func(res *skerryv1.ListTokensResponse) error {
				rows := [][]string{{"ID", "ROLE", "FOR", "CREATED", "EXPIRES", "REVOKED", "PERMISSIONS", "RUNNERS", "NETWORK", "PARENT", "DESCRIPTION"}}
				for _, t := range res.Tokens {
					rows = append(rows, []string{t.Id, t.Role, t.Subject, display.Stamp(t.Created), display.Stamp(t.Expires), display.Stamp(t.Revoked),
						display.OrDash(strings.Join(t.Permissions, ",")), display.OrDash(strings.Join(t.Runners, ",")), display.OrDash(strings.Join(t.NetworkPolicies, ",")), display.OrDash(t.Parent), display.OrDash(t.Description)})
				}
				return a.table(rows)
			})
		}),
	}
}

func tokenRevoke(a *app) *cobra.Command {
	var force bool
	c := &cobra.Command{
		Use: "revoke ID", Short: "Revoke a token immediately", Example: "  skerry token revoke tk_01...", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Tokens.RevokeToken, &skerryv1.RevokeTokenRequest{TokenId: args[0], Force: force}, func(res *skerryv1.RevokeTokenResponse) error {
				return a.printf("%s revoked\n", res.Token.Id)
			})
		}),
	}
	c.Flags().BoolVar(&force, "force", false, "allow revoking the last valid admin token")
	return c
}
