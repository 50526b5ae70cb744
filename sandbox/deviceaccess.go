package sandbox

import (
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"skerry.internal/internal/linux/userns"
	"skerry.internal/sandbox/bubblewrap"
	"skerry.internal/sandbox/supervisor"
)

// sharedNodes gives the users of a writable root the access that Docker gives. There, a node has the host's numbers of its
// owner and group, so root, that user and that group can open it, also after su has dropped the groups that init added.
//
// The result has the nodes that need it, by their sources. Only root can create device nodes.
func (p Policy) sharedNodes() map[string]bubblewrap.Node {
	if os.Getuid() != 0 {
		return nil
	}
	ids, nodes := p.Root.Layer.AllIDs(), map[string]bubblewrap.Node{}
	for _, d := range p.Devices {
		path, err := filepath.EvalSymlinks(d.Source)
		var st unix.Stat_t
		if err != nil || unix.Stat(path, &st) != nil || st.Mode&0o006 == 0o006 {
			continue // the launch reports a missing node
		}
		access := supervisor.NodeAccess{Users: hostIDs(ids.UIDs, 0, int(st.Uid)), Groups: hostIDs(ids.GIDs, int(st.Gid))}
		nodes[d.Source] = bubblewrap.Node{Path: path, Access: access}
	}
	return nodes
}

// hostIDs leaves out the ids that the sandbox does not have.
func hostIDs(ranges []userns.Range, inside ...int) (host []uint32) {
	for _, id := range inside {
		for _, r := range ranges {
			if r.Inside <= id && id < r.Inside+r.Count {
				host = append(host, uint32(r.Host+id-r.Inside))
			}
		}
	}
	return host
}
