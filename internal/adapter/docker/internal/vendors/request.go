package vendors

import (
	"fmt"
	"math"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/moby/moby/api/types/container"

	"skerry.internal/internal/adapter/docker/internal/protocol"
)

const (
	all        = "all"
	allWarning = "A request for all chips gets one; ask for a number, such as --gpus 8"
)

// Request is the chips that a container asks for.
type Request struct {
	Count uint32
	// Kind is "" for --gpus and CDI names, which take any.
	Kind     string
	Warnings []string
}

// Parse takes the caller's variables and the image's.
func Parse(h *container.HostConfig, own, image map[string]string) (r Request, _ error) {
	for _, d := range h.Devices {
		name := path.Clean(d.PathOnHost)
		if !slices.ContainsFunc(known, func(v vendor) bool { return v.chipAt(name) != "" || v.shared.MatchString(name) }) {
			return r, protocol.Unsupported(fmt.Sprintf("--device %.200s", name), "leave it out; a container can have only chips, such as /dev/davinci0 or /dev/nvidia0, and their management nodes")
		}
	}
	for _, request := range h.DeviceRequests {
		if request.Count < 0 || slices.ContainsFunc(request.DeviceIDs, func(id string) bool { return strings.HasSuffix(id, "="+all) }) {
			r.Warnings = append(r.Warnings, allWarning)
		}
		r.Count += uint32(min(max(request.Count, len(request.DeviceIDs), 1), math.MaxUint16))
	}
	for _, v := range known {
		if err := r.add(v, h.Devices, v.listed(h, own, image)); err != nil {
			return r, err
		}
	}
	if r.Count == 0 && (len(h.Devices) > 0 || IsRuntime(h.Runtime)) {
		r.Warnings = append(r.Warnings, "The container names no chip, and gets none; add --gpus N, or a --device for each")
	}
	return r, nil
}

// add counts a chip once, even if both a path and the list name it.
func (r *Request) add(v vendor, devices []container.DeviceMapping, list string) error {
	ids, err := v.parseList(list)
	if err != nil {
		return err
	}
	for _, d := range devices {
		if id := v.chipAt(path.Clean(d.PathOnHost)); id != "" {
			ids[id] = true
			delete(ids, all)
		}
	}
	switch {
	case len(ids) == 0:
		return nil
	case r.Kind != "":
		return protocol.Unsupported("chips of two vendors in one container", "leave out the devices and variables of one")
	case ids[all]:
		r.Warnings = append(r.Warnings, allWarning)
	}
	r.Kind, r.Count = v.kind, max(r.Count, uint32(len(ids)))
	return nil
}

// chipAt returns the id of a chip's node, or "".
func (v vendor) chipAt(name string) string {
	id, found := strings.CutPrefix(name, v.node)
	if _, err := strconv.ParseUint(id, 10, 8); !found || err != nil {
		return ""
	}
	return id
}

// listed returns the variable's value if it is a request. Many images set it to all, and
// some clients repeat an image's variables, so that counts only with the vendor's runtime.
func (v vendor) listed(h *container.HostConfig, own, image map[string]string) string {
	value, given := own[v.variable]
	switch {
	case len(h.DeviceRequests) > 0: // as in Docker, --gpus replaces it
		return ""
	case h.Runtime == v.kind && !given:
		return image[v.variable]
	case h.Runtime == v.kind:
		return value
	case h.Runtime != "", value == all && image[v.variable] == all:
		return ""
	}
	return value
}

// parseList reads ids and ranges, such as 0-2,4.
func (v vendor) parseList(list string) (map[string]bool, error) {
	ids := map[string]bool{}
	if list == "" || list == "void" || list == "none" {
		return ids, nil
	}
	if list == all || strings.HasSuffix(list, "="+all) {
		return map[string]bool{all: true}, nil
	}
	for item := range strings.SplitSeq(strings.TrimSuffix(list, ","), ",") {
		if item = strings.TrimSpace(item); v.name.MatchString(item) {
			ids[item] = true
			continue
		}
		first, last, ok := parseRange(item)
		if !ok {
			return nil, protocol.Errorf(http.StatusBadRequest, "%s: %.64q is not a whole chip; use numbers such as 0,1 or 0-3, or none", v.variable, item)
		}
		for id := first; id <= last; id++ {
			ids[strconv.FormatUint(id, 10)] = true
		}
	}
	return ids, nil
}

func parseRange(text string) (first, last uint64, ok bool) {
	from, to, isRange := strings.Cut(text, "-")
	if !isRange {
		to = from
	}
	first, firstErr := strconv.ParseUint(from, 10, 8)
	last, lastErr := strconv.ParseUint(to, 10, 8)
	return first, last, firstErr == nil && lastErr == nil && first <= last
}
