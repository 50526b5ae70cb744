package egress

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
)

// anyHost is the host of the rule for every public name.
const anyHost = "*"

// ParseAllowRule is ParseRule, but also reads * and *:PORT, which allow every name that has
// only public addresses. Use ParseRule for a host that comes from a URL or gets a credential.
func ParseAllowRule(text string) (Rule, error) {
	if text == anyHost {
		return Rule{host: anyHost}, nil
	}
	if !strings.HasPrefix(text, anyHost+":") {
		return ParseRule(text)
	}
	host, port, err := splitPort(text, 0)
	if err != nil || host != anyHost {
		return Rule{}, fmt.Errorf("%q: %w", text, errPort)
	}
	return Rule{host: anyHost, port: port}, nil
}

// allowsAsPublic reports whether AnyName or a * rule covers the target. Its addresses are checked later.
func (p *Policy) allowsAsPublic(t target) bool {
	covers := func(r Rule) bool { return r.host == anyHost && r.allowsPort(t.port) }
	return t.host != "" && (p.AnyName && covers(Rule{host: anyHost}) || slices.ContainsFunc(p.Allow, covers))
}

// checkUnlisted resolves a name that only allowsAsPublic covers before an upstream proxy gets it.
// The operator trusts the listed names, but this one is the agent's choice.
func (g *Gateway) checkUnlisted(ctx context.Context, p *Policy, t target) error {
	if cmp.Or(p.Narrows, p).allows(t) {
		return nil
	}
	_, err := g.resolve(ctx, p, t)
	return err
}
