package egress

import "context"

// allowsAsPublic reports whether AnyName covers the target. Its addresses are checked later.
func (p *Policy) allowsAsPublic(t target) bool {
	return p.AnyName && t.host != "" && (t.port == portHTTP || t.port == portHTTPS)
}

// checkUnlisted resolves a name that only AnyName allows before an upstream proxy gets it.
// The operator trusts the listed names, but this one is the agent's choice.
func (g *Gateway) checkUnlisted(ctx context.Context, p *Policy, t target) error {
	if p.allows(t) {
		return nil
	}
	_, err := g.resolve(ctx, p, t)
	return err
}
