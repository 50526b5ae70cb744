package images

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/docker/internal/networks"
	"skerry.internal/internal/adapter/docker/internal/protocol"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// useNetwork applies --network and --add-host to the build's commands.
func (j *job) useNetwork(all *networks.Networks, query url.Values) error {
	switch mode := query.Get("networkmode"); mode {
	case "", network.NetworkDefault, network.NetworkBridge:
	case network.NetworkNone:
		j.builder.Network = skerryv1.NetworkNone
	case network.NetworkHost:
		return protocol.Unsupported("--network=host in a build", "omit it, and name a policy with skerry docker --network")
	default:
		on, err := all.Find(mode)
		if err != nil {
			return err
		}
		j.builder.Group = all.Group(on)
		if on.Internal {
			j.builder.Network = skerryv1.NetworkNone
		}
	}
	for _, entry := range query["extrahosts"] {
		if err := j.addHost(entry); err != nil {
			return err
		}
	}
	return nil
}

// addHost takes NAME:ADDRESS or NAME=ADDRESS. Compose joins the addresses of one name with commas.
func (j *job) addHost(entry string) error {
	name, addresses, _ := strings.Cut(strings.Replace(entry, "=", ":", 1), ":")
	for text := range strings.SplitSeq(addresses, ",") {
		switch address, err := netip.ParseAddr(strings.Trim(text, "[]")); {
		case entry == "":
		case text == "host-gateway":
			j.warnings = append(j.warnings, fmt.Sprintf("a build cannot reach host-gateway, so %.64s does not resolve", name))
		case err != nil:
			return protocol.Errorf(http.StatusBadRequest, "--add-host: %.200q has no IP address; use NAME:ADDRESS", entry)
		default:
			j.builder.Hosts = append(j.builder.Hosts, name+"="+address.String())
		}
	}
	return nil
}
