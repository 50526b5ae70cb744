package dockerfile

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/network"

	"skerry.internal/internal/adapter/imagebuild"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// changeable are the instructions of docker commit --change.
var changeable = []string{"CMD", "ENTRYPOINT", "ENV", "EXPOSE", "HEALTHCHECK", "LABEL", "ONBUILD", "STOPSIGNAL", "USER", "VOLUME", "WORKDIR"}

// Change applies instructions that need no files to a configuration.
func Change(ctx context.Context, config *skerryv1.ImageConfig, changes []string) error {
	f, err := Parse("changes", []byte("FROM scratch\n"+strings.Join(changes, "\n")))
	if err != nil {
		return err
	}
	refuse := func(name string) error {
		return fmt.Errorf("%s is not a valid change command; use %s", name, strings.Join(changeable, ", "))
	}
	if len(f.stages) > 1 {
		return refuse("FROM")
	}
	s := &stage{Stage: &imagebuild.Stage{Config: config}, build: &build{File: f}, env: config.Env}
	for _, c := range f.stages[0].Commands {
		if name := strings.ToUpper(c.Name()); !slices.Contains(changeable, name) {
			return refuse(name)
		}
		if err := s.apply(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// expose keeps a range as one entry. Like BuildKit, it drops a host's address and port.
func (s *stage) expose(words []string) error {
	text, err := s.build.expander(s.env, false)(strings.Join(words, " "))
	if err != nil {
		return err
	}
	var added []string
	for _, word := range strings.Fields(text) {
		ports, err := network.ParsePortRange(word[strings.LastIndexByte(word, ':')+1:])
		if err != nil || !slices.Contains([]network.IPProtocol{network.TCP, network.UDP, network.SCTP}, ports.Proto()) {
			return fmt.Errorf("%.64q is not a port; write 80, 53/udp or 8000-8010", word)
		}
		added = append(added, ports.String())
	}
	s.Config.ExposedPorts = union(s.Config.ExposedPorts, added...)
	return nil
}

func union(list []string, added ...string) []string {
	list = slices.Concat(list, added)
	slices.Sort(list)
	return slices.Compact(list)
}
