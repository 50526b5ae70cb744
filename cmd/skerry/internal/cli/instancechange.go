package cli

import (
	"cmp"
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"skerry.internal/client"
	"skerry.internal/cmd/skerry/internal/display"
	"skerry.internal/internal/adapter/instanceio"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

func (a *app) printExpiry(in *skerryv1.Instance) error {
	return a.printf("%s is %s and %s at %s\n", in.Id, in.State, instanceio.ExpiryLabel(in), display.Stamp(in.Expires))
}

func instanceRenew(a *app) *cobra.Command {
	req := &skerryv1.UpdateInstanceRequest{}
	c := &cobra.Command{
		Use: "renew ID --timeout DURATION", Short: "Set the time until an instance stops", Example: "  skerry instance renew in_01... --timeout 2h", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			if req.InstanceId = args[0]; req.TimeoutS == 0 {
				return errors.New("--timeout: give the time from now, such as 2h")
			}
			return call(cmd, a, c.Instances.UpdateInstance, req, func(res *skerryv1.UpdateInstanceResponse) error { return a.printExpiry(res.Instance) })
		}),
	}
	secondsFlag(c, &req.TimeoutS, "time from now")
	return c
}

// filterFlags adds the flags of a network filter. Its result returns nil if none was given.
func filterFlags(c *cobra.Command) func() *skerryv1.NetworkFilter {
	f := &skerryv1.NetworkFilter{}
	c.Flags().StringSliceVar(&f.Hosts, "allow-host", nil, "narrow the network policy to this host or pattern (repeatable)")
	c.Flags().BoolVar(&f.Addresses, "allow-addresses", false, "narrow the network policy, but keep its rules for IP addresses")
	denyAll := c.Flags().Bool("deny-all", false, "narrow the network policy to nothing")
	c.MarkFlagsMutuallyExclusive("deny-all", "allow-host")
	c.MarkFlagsMutuallyExclusive("deny-all", "allow-addresses")
	return func() *skerryv1.NetworkFilter {
		if !*denyAll && !f.Addresses && !c.Flags().Changed("allow-host") {
			return nil
		}
		return f
	}
}

func networkText(s *skerryv1.InstanceSpec) string {
	f := s.GetNetworkFilter()
	if f == nil {
		return s.GetNetwork()
	}
	text := s.GetNetwork() + ", narrowed to " + cmp.Or(strings.Join(f.Hosts, ","), "no host")
	if f.Addresses {
		text += " and the policy's IP addresses"
	}
	return text
}

func instanceNetwork(a *app) *cobra.Command {
	req := &skerryv1.UpdateInstanceRequest{}
	c := &cobra.Command{
		Use: "network ID", Short: "Replace an instance's network filter", Args: cobra.ExactArgs(1),
		Long:    "Replace the filter that narrows an instance's network policy. Connections that the new filter does not allow are closed.",
		Example: "  skerry instance network in_01... --allow-host mirror.example\n  skerry instance network in_01... --deny-all\n  skerry instance network in_01... --reset",
	}
	filter := filterFlags(c)
	c.Flags().BoolVar(&req.ClearNetworkFilter, "reset", false, "remove the filter, so that the whole policy applies")
	c.RunE = a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
		if req.InstanceId, req.NetworkFilter = args[0], filter(); req.ClearNetworkFilter == (req.NetworkFilter != nil) {
			return errors.New("give either --allow-host, --allow-addresses or --deny-all, or --reset")
		}
		return call(cmd, a, c.Instances.UpdateInstance, req, func(res *skerryv1.UpdateInstanceResponse) error {
			return a.println("network", display.OneLine(networkText(res.Instance.GetSpec())))
		})
	})
	return c
}

func instancePause(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "pause ID", Short: "Suspend an instance's processes; its timeout still runs", Example: "  skerry instance pause in_01...", Args: cobra.ExactArgs(1),
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			return call(cmd, a, c.Instances.PauseInstance, &skerryv1.PauseInstanceRequest{InstanceId: args[0]}, func(res *skerryv1.PauseInstanceResponse) error {
				return a.printExpiry(res.Instance)
			})
		}),
	}
}

func instanceSnapshot(a *app) *cobra.Command {
	req := &skerryv1.SnapshotInstanceRequest{}
	c := &cobra.Command{
		Use: "snapshot ID", Short: "Store an instance's files as an image and print its ID", Args: cobra.ExactArgs(1),
		Long:    "Store an instance's files as an image and print its ID. An image without a name can be evicted once nothing uses it.",
		Example: "  skerry instance snapshot in_01... --name redis-base:1",
		RunE: a.connected(func(cmd *cobra.Command, c *client.Client, args []string) error {
			req.InstanceId = args[0]
			a.ifInterrupted("the snapshot of %s may still be stored; see: skerry image list", args[0])
			return call(cmd, a, c.Instances.SnapshotInstance, req, func(res *skerryv1.SnapshotInstanceResponse) error { return a.println(res.Image.GetId()) })
		}),
	}
	c.Flags().StringVar(&req.Name, "name", "", "name of the image, as NAME or NAME:TAG; it replaces the agent's image of that name")
	return c
}
