package runnerd

import (
	"fmt"

	"skerry.internal/config"
)

// The values of Network.WithoutNamespaces.
const (
	withoutRefuse      = "refuse"
	withoutDenySockets = "deny-sockets"
	withoutHost        = "host"
)

func (n Network) validateFallback() error {
	switch n.WithoutNamespaces {
	case "", withoutRefuse, withoutDenySockets, withoutHost:
		return nil
	}
	return &config.FieldError{Field: "network.without_namespaces", Problem: fmt.Sprintf("is %.64q", n.WithoutNamespaces), Remedy: "use refuse, deny-sockets or host"}
}
