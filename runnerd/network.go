package runnerd

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"skerry.internal/config"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/textfile"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/runnerd/internal/exec/launch"
	"skerry.internal/runnerd/rpc"
	"skerry.internal/sandbox/egress"
)

// Network says what sandboxes may reach; see docs/guides/network.md#define-network-policies-admins.
type Network struct {
	// Policy for executions that request none: "none" or a public policy.
	Default string `yaml:"default"`
	// Maximum concurrent connections of all executions together. 0 means 1024.
	MaxConnections int `yaml:"max_connections"`
	// Network policies by name; "none" is built in. A reload applies changes to new executions, and a restart also to running ones.
	Policies      map[string]NetworkPolicy `yaml:"policies"`
	UpstreamProxy UpstreamProxy            `yaml:"upstream_proxy"`
	// Public ranges that allowed names must not resolve to, such as this host's floating IPs or the site's networks.
	DenyAddresses []netip.Prefix `yaml:"deny_addresses"`
	// The site's NAT64 prefixes, besides 64:ff9b::/96 and 64:ff9b:1::/48.
	NAT64Prefixes []netip.Prefix `yaml:"nat64_prefixes"`
	// What to do on a host that cannot create network namespaces. refuse: do not start. deny-sockets: sandboxes cannot create sockets.
	// host: work that names no policy gets the host's whole network. Allowlists and groups are refused there. Other hosts ignore this key.
	WithoutNamespaces string `yaml:"without_namespaces"`
}

// NetworkPolicy is an allowlist with its limits, which hold for each execution, or the host's network.
type NetworkPolicy struct {
	// Allowed targets: `name`, `name:port`, `*.suffix`, `*.suffix:port` or `address:port`. `*` and `*:port` allow every public name.
	// No port means 443 and 80. A non-public address needs a rule with its exact address and port.
	Allow []string `yaml:"allow"`
	// Let every token use the policy. Otherwise a token must list it.
	Public bool `yaml:"public"`
	// Maximum concurrent connections per execution, up to 256. 0 means 64.
	MaxConnections int `yaml:"max_connections"`
	// Maximum total download per execution, or per day of an instance. 0 means 64GiB.
	MaxBytesDown config.Bytes `yaml:"max_bytes_down"`
	// Maximum total upload per execution, or per day of an instance. 0 means 8GiB.
	MaxBytesUp config.Bytes `yaml:"max_bytes_up"`
	// Time after which an idle connection is closed. 0 means 5m.
	IdleTimeout config.Duration `yaml:"idle_timeout"`
	// Maximum lifetime of a connection. 0 means 12h.
	MaxDuration config.Duration `yaml:"max_duration"`
	// Headers that the gateway adds to HTTP or HTTPS requests. Sandboxes never see them.
	Headers []AddedHeader `yaml:"headers"`
	// Secrets given to commands under this policy, at most 16.
	Secrets []GivenSecret `yaml:"secrets"`
	// Give the host's whole network, including its loopback, without the gateway. Gangs need it. It excludes allow, headers and the limits.
	Host bool `yaml:"host"`
	// With host: the interface that ranks use to reach each other. Empty means that of the default route, or else the first with an address.
	Interface string `yaml:"interface"`
	// Give commands in workspaces only the proxy, without DNS and direct connections. That saves CPU time at each start. Instances are not affected.
	ProxyOnlyCommands bool `yaml:"proxy_only_commands"`
	// With host, or a rule for a runner's own address: any text that names the servers on the runner's own host. Runners with the same text declare
	// that theirs are interchangeable, so commands with the policy may visit them. Empty keeps such commands at home, unless they use several nodes.
	SharedID string `yaml:"shared_id"`
}

// UpstreamProxy leads all requests that policies allow through another proxy.
type UpstreamProxy struct {
	// Site proxy for allowed sandbox traffic, as http://host:port or https://host:port. Empty means none.
	URL string `yaml:"url"`
	// Names, .suffixes and addresses to reach directly.
	NoProxy []string `yaml:"no_proxy"`
	// File with USER:PASSWORD for the proxy.
	AuthFile string `yaml:"auth_file"`
	// Must be true if url is set. It acknowledges that the proxy resolves names, so an allowed name can lead to a private address.
	AcceptUncheckedAddresses bool `yaml:"accept_unchecked_addresses"`
}

func (n Network) validate() error {
	if n.MaxConnections < 0 {
		return &config.FieldError{Field: "network.max_connections", Problem: "is negative", Remedy: "use 0 for the default, 1024"}
	}
	for _, name := range slices.Sorted(maps.Keys(n.Policies)) {
		if err := n.Policies[name].validate(name); err != nil {
			return err
		}
	}
	if n.Policies[n.Default].Host {
		return &config.FieldError{Field: "network.default", Problem: fmt.Sprintf("%q gives the host's network", n.Default), Remedy: "use none or a public allowlist; a call must name a host policy"}
	}
	if p, ok := n.Policies[n.Default]; n.Default != skerryv1.NetworkNone && (!ok || !p.Public) {
		return &config.FieldError{Field: "network.default", Problem: fmt.Sprintf("%q is neither \"none\" nor a public policy", n.Default),
			Remedy: "use none, or mark the policy public: calls that name no policy get it whatever their token says"}
	}
	for i, p := range n.NAT64Prefixes {
		if err := egress.CheckNAT64(p); err != nil {
			return &config.FieldError{Field: fmt.Sprintf("network.nat64_prefixes[%d]", i), Problem: err.Error(), Remedy: "give the prefix of the site's DNS64, such as 2001:db8:64::/96"}
		}
	}
	if err := n.validateFallback(); err != nil {
		return err
	}
	return n.UpstreamProxy.validate()
}

func (p NetworkPolicy) validate(name string) error {
	field := "network.policies." + name
	switch {
	case name == skerryv1.NetworkNone:
		return &config.FieldError{Field: field, Problem: "is what every runner has, without network", Remedy: "choose another name"}
	case !namePattern.MatchString(name):
		return &config.FieldError{Field: field, Problem: "is not a policy's name", Remedy: "use 1 to 63 of a-z 0-9 . _ -, starting with a letter or digit"}
	case p.Host:
		return p.validateHost(field)
	case p.Interface != "":
		return &config.FieldError{Field: field + ".interface", Problem: "applies only to the host's network", Remedy: "set host: true, or remove it"}
	case len(p.Allow) == 0:
		return &config.FieldError{Field: field + ".allow", Problem: "is empty", Remedy: "list what may be reached, or use the policy none"}
	case p.MaxConnections < 0 || p.MaxConnections > egress.MostConnections:
		return &config.FieldError{Field: field + ".max_connections", Problem: fmt.Sprintf("is not from 0 to %d", egress.MostConnections), Remedy: "use 0 for the default, 64"}
	case p.IdleTimeout < 0 || p.MaxDuration < 0:
		return &config.FieldError{Field: field + ".idle_timeout", Problem: "idle_timeout and max_duration must not be negative", Remedy: "use 0 for the defaults"}
	}
	for i, text := range p.Allow {
		if _, err := egress.ParseAllowRule(text); err != nil {
			return &config.FieldError{Field: fmt.Sprintf("%s.allow[%d]", field, i), Problem: err.Error(),
				Remedy: "use a form such as pypi.example, pypi.example:443, *.example.org, 10.0.0.7:8443 or \"*\""}
		}
	}
	return p.validateCredentials(field)
}

// interfacePattern excludes what separates or negates names in NCCL_SOCKET_IFNAME.
var interfacePattern = lazyre.New(`^[A-Za-z0-9_][A-Za-z0-9_.@+-]{0,14}$`)

func (p NetworkPolicy) validateHost(field string) error {
	for _, key := range []struct {
		name string
		set  bool
	}{
		{"allow", len(p.Allow) > 0}, {"headers", len(p.Headers) > 0}, {"max_connections", p.MaxConnections != 0}, {"max_bytes_down", p.MaxBytesDown != 0},
		{"max_bytes_up", p.MaxBytesUp != 0}, {"idle_timeout", p.IdleTimeout != 0}, {"max_duration", p.MaxDuration != 0}, {"proxy_only_commands", p.ProxyOnlyCommands},
	} {
		if key.set {
			return &config.FieldError{Field: field + "." + key.name, Problem: "cannot be enforced with host: true, which bypasses the gateway", Remedy: "remove one of the two"}
		}
	}
	if p.Interface != "" && !interfacePattern.MatchString(p.Interface) {
		return &config.FieldError{Field: field + ".interface", Problem: fmt.Sprintf("%.64q is not the name of an interface", p.Interface), Remedy: "use one name that `ip link` prints, such as eth1"}
	}
	return p.validateCredentials(field)
}

// names lists the policies for the runner's calls.
func (n Network) names() rpc.Networks {
	return rpc.Networks{Default: n.Default, All: slices.Sorted(maps.Keys(n.Policies)), Public: n.public(), Host: n.host()}
}

// host returns the names of the policies that give the host's network.
func (n Network) host() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.Policies)), func(name string) bool { return !n.Policies[name].Host })
}

func (n Network) direct() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.Policies)), func(name string) bool { return n.Policies[name].ProxyOnlyCommands })
}

func (u UpstreamProxy) validate() error {
	const field = "network.upstream_proxy"
	if u.URL == "" {
		if len(u.NoProxy) > 0 || u.AuthFile != "" {
			return &config.FieldError{Field: field + ".url", Problem: "is empty, though other keys of the proxy are set", Remedy: "set it, or remove them"}
		}
		return nil
	}
	if _, err := egress.ParseUpstream(u.URL, u.NoProxy, ""); err != nil {
		return &config.FieldError{Field: field, Problem: err.Error(), Remedy: "give url as http://host:port, credentials in auth_file, no_proxy as names, .suffixes or addresses"}
	}
	if !u.AcceptUncheckedAddresses {
		return &config.FieldError{Field: field + ".accept_unchecked_addresses", Problem: "must be true with a proxy, which resolves names itself",
			Remedy: "set it if the proxy keeps to public addresses or if allowed names are trusted; see docs/guides/network.md#define-network-policies-admins"}
	}
	return nil
}

// policies returns the policies in the gateway's form.
func (n Network) policies() (map[string]*egress.Policy, error) {
	policies := map[string]*egress.Policy{}
	for name, p := range n.Policies {
		if p.Host {
			continue
		}
		policy := &egress.Policy{Name: name, MaxConnections: p.MaxConnections, IdleTimeout: p.IdleTimeout.D(), MaxDuration: p.MaxDuration.D(),
			MaxBytesDown: cmp.Or(int64(p.MaxBytesDown), launch.DefaultBytesDown), MaxBytesUp: cmp.Or(int64(p.MaxBytesUp), launch.DefaultBytesUp)}
		for _, text := range p.Allow {
			r, err := egress.ParseAllowRule(text)
			if err != nil {
				return nil, fmt.Errorf("network.policies.%s: %w", name, err)
			}
			policy.Allow = append(policy.Allow, r)
		}
		for _, h := range p.Headers {
			r, err := egress.ParseRule(h.Host)
			if err != nil {
				return nil, fmt.Errorf("network.policies.%s: %w", name, err)
			}
			policy.Headers = append(policy.Headers, egress.Header{Rule: r, Name: h.Name, Prefix: h.Prefix, File: h.ValueFile, TLS: h.TLS, CAFile: h.CAFile})
		}
		policies[name] = policy
	}
	return policies, nil
}

// gateway is the egress gateway's configuration.
func (n Network) gateway(dir, socket, runner string) (egress.Config, error) {
	policies, err := n.policies()
	c := egress.Config{Dir: dir, SocketName: socket, Runner: runner, MaxConnections: n.MaxConnections, Policies: policies,
		Site: egress.Site{Deny: n.DenyAddresses, NAT64: n.NAT64Prefixes}}
	if err != nil || n.UpstreamProxy.URL == "" {
		return c, err
	}
	var auth string
	if file := n.UpstreamProxy.AuthFile; file != "" {
		if auth, err = textfile.Token(file); err != nil {
			return c, fmt.Errorf("network.upstream_proxy.auth_file: %w", err)
		}
	}
	c.Upstream, err = egress.ParseUpstream(n.UpstreamProxy.URL, n.UpstreamProxy.NoProxy, auth)
	return c, err
}

// public gives the policies that every token may name.
func (n Network) public() []string {
	var out []string
	for name, p := range n.Policies {
		if p.Public {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}
