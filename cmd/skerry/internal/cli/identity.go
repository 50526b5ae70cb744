package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"connectrpc.com/connect"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// loadConfig finds the endpoint and token. If an empty flag or variable made it use
// others, it warns once and names them.
func (a *app) loadConfig() (client.Config, error) {
	cfg, empty, err := client.Resolve(a.config)
	if err != nil {
		return cfg, err
	}
	for _, name := range []string{"token", "endpoint", "context"} {
		if flag := a.globals.Lookup(name); flag.Changed && flag.Value.String() == "" {
			empty = append(empty, "--"+name)
		}
	}
	if len(empty) > 0 && !a.warnedEmpty {
		a.warnedEmpty = true
		_, _ = fmt.Fprintf(a.stderr, "skerry: warning: set but empty: %s; acting as %s\n", strings.Join(empty, ", "), identity(cfg))
	}
	return cfg, nil
}

// identity asks whose token cfg has. Without a response, it names only the token.
func identity(cfg client.Config) string {
	c, err := client.New(cfg)
	if err != nil {
		return cfg.Identity()
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
	defer cancel()
	res, err := c.Tokens.GetOwnToken(ctx, connect.NewRequest(&skerryv1.GetOwnTokenRequest{}))
	if err != nil {
		return cfg.Identity()
	}
	token := res.Msg.GetToken()
	return fmt.Sprintf("%s %q, %s", display.OneLine(token.GetRole()), token.GetSubject(), cfg.Identity())
}
