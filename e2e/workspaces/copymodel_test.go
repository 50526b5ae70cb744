package workspaces

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"skerry.internal/e2e/internal/devtest"
	"skerry.internal/internal/testkit/suitetest"
)

// Each of these paths can be a file, a link or a directory.
var modelPaths = strings.Fields("p/fit p/notes p/res p/res/table p/res/plot p/res/deep p/res/deep/model p/src p/src/lib")

// listTree prints the lines that parseTree reads.
const listTree = `test ! -e p || find p -type d -printf '%p dir\n' -o -type l -printf '%p link %l\n' -o -printf '%p file ' -exec cat {} ';'`

func parseTree(text string) tree {
	t := tree{}
	for line := range strings.Lines(text) {
		p, v, _ := strings.Cut(strings.TrimSpace(line), " ")
		t[p] = v
	}
	return t
}

// site is a laptop or a workspace, with the project p.
type site struct {
	name string
	// dir is set for a laptop, and token for a workspace.
	dir, token string
	sh         func(script string) string
	now        tree
	// pending has the edits that have not been run yet.
	pending string
}

func (s *site) read() tree {
	s.now, s.pending = parseTree(s.sh("set -e; "+s.pending+listTree)), ""
	return s.now
}

type copyModel struct {
	t                   *testing.T
	d                   *devtest.Dev
	random              *rand.Rand
	laptops, workspaces []*site
	shared              map[[2]*site]tree
	// earlier has every file that a path has had anywhere.
	earlier map[string][]string
	edits   int
	log     []string
	// killAt, if set, kills the next run of the CLI during its copy; see killingProxy.
	killAt float64
	// killed is set if the last run was killed.
	killed bool
}

func pick[T any](m *copyModel, from ...T) T { return from[m.random.IntN(len(from))] }

// TestNoCopyLosesAnEdit lets two laptops, an agent and its fork edit one project between random copies,
// some of which are killed.
func TestNoCopyLosesAnEdit(t *testing.T) {
	t.Parallel()
	for seed := range suitetest.Size[uint64](2, 8) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			t.Parallel()
			m := newCopyModel(t, seed)
			copies := suitetest.Size(40, 100)
			for i := range copies {
				if i == copies/4 {
					m.fork()
				}
				laptop, workspace := m.laptops[m.random.IntN(3)/2], m.workspaces[m.random.IntN(3)/2*(len(m.workspaces)-1)]
				for range m.random.IntN(5) {
					m.edit(pick(m, laptop, workspace))
				}
				m.copy(laptop, workspace)
			}
		})
	}
}

func newCopyModel(t *testing.T, seed uint64) *copyModel {
	m := &copyModel{t: t, d: devtest.Shared(t), random: rand.New(rand.NewPCG(seed, 65)), shared: map[[2]*site]tree{}, earlier: map[string][]string{}}
	for _, name := range []string{"laptop", "second laptop"} {
		s := &site{name: name, dir: t.TempDir(), now: tree{}}
		s.sh = func(script string) string {
			cmd := exec.CommandContext(t.Context(), "sh", "-c", script)
			cmd.Dir = s.dir
			out, err := cmd.CombinedOutput()
			m.require(err == nil, "%s: %v: %s", script, err, out)
			return string(out)
		}
		m.laptops = append(m.laptops, s)
	}
	_, token := m.d.Agent("ann")
	m.addWorkspace("agent", token)
	for range 8 {
		m.edit(m.laptops[0])
	}
	return m
}

func (m *copyModel) addWorkspace(name, token string) {
	c := m.d.Client(token)
	s := &site{name: name, token: token, sh: func(script string) string { return c.Sh(m.t, script).Stdout.GetText() }}
	s.read()
	m.workspaces = append(m.workspaces, s)
}

func (m *copyModel) fork() {
	token, ok := m.skerry(m.laptops[0], m.workspaces[0], "agent", "fork", fmt.Sprint("fork", m.d.Suffix, rand.Uint32()))
	m.require(ok, "%s", token)
	m.addWorkspace("fork", strings.Fields(token)[0])
}

func (m *copyModel) require(ok bool, format string, args ...any) {
	m.t.Helper()
	if !ok {
		m.t.Fatalf("%s\n%s", strings.Join(m.log[max(0, len(m.log)-40):], "\n"), fmt.Sprintf(format, args...))
	}
}

func (m *copyModel) skerry(laptop, workspace *site, args ...string) (output string, ok bool) {
	ctx, kill := context.WithCancel(m.t.Context())
	defer kill()
	cmd := exec.CommandContext(ctx, filepath.Join(devtest.BinDir, "skerry"), args...)
	cmd.Dir = laptop.dir
	cmd.Env = append(m.d.Env(), "SKERRY_TOKEN="+workspace.token, "SKERRY_ENDPOINT="+m.d.Ready.Endpoint, "XDG_CACHE_HOME="+laptop.dir+"/cache",
		"XDG_STATE_HOME="+laptop.dir+"/state", "XDG_CONFIG_HOME="+laptop.dir, "GIT_CONFIG_GLOBAL="+os.DevNull, "GIT_CONFIG_NOSYSTEM=1")
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if m.killAt > 0 {
		proxy := m.killingProxy(m.killAt, kill)
		defer proxy.Close()
		cmd.Env = append(cmd.Env, "SKERRY_ENDPOINT="+proxy.URL)
		m.killAt = 0
	}
	out, err := cmd.Output()
	m.killed = ctx.Err() != nil
	return string(out) + stderr.String(), err == nil
}

// edit writes, reverts, deletes or renames an entry, or makes a link or directory in its place.
func (m *copyModel) edit(s *site) {
	p := pick(m, modelPaths...)
	if !s.now.reaches(p) {
		p = path.Dir(p)
	}
	if !s.now.reaches(p) || s.now[p] == "dir" && m.random.IntN(3) > 0 {
		return
	}
	m.edits++
	makes, script := tree{}, ""
	switch kind, other := m.random.IntN(12), pick(m, modelPaths...); {
	case kind < 2:
	case kind == 2:
		makes[p], script = "dir", "mkdir "+p
	case kind == 3:
		makes[p], script = fmt.Sprint("link to", m.edits), fmt.Sprintf("ln -s to%d %s", m.edits, p)
	case kind == 4 && s.now.isLeaf(other) && !within(other, p) && !within(p, other):
		makes[p], script = s.now[other], "mv "+other+" "+p
		delete(s.now, other)
	default:
		content := fmt.Sprint("v", m.edits)
		if kind < 7 && len(m.earlier[p]) > 0 {
			content = pick(m, m.earlier[p]...)
		}
		m.earlier[p] = append(m.earlier[p], content)
		makes[p], script = "file "+content, "echo "+content+" >"+p
	}
	maps.DeleteFunc(s.now, func(at, _ string) bool { return within(at, p) })
	for dir := path.Dir(p); dir != "."; dir = path.Dir(dir) {
		makes[dir] = "dir"
	}
	maps.Copy(s.now, makes)
	script = fmt.Sprintf("rm -rf %s; mkdir -p %s; %s\n", p, path.Dir(p), script)
	s.pending += script
	m.log = append(m.log, s.name+": "+strings.TrimSpace(script))
}

// choose returns a copy whose top is a directory or, through MCP, a file.
func (m *copyModel) choose(laptop, workspace *site) (c modelCopy, from, to *site, ok bool) {
	c.upload, c.mcp, c.reverts = m.random.IntN(2) == 0, m.random.IntN(3) == 0, m.random.IntN(8) == 0
	c.deletes = !c.mcp && m.random.IntN(2) == 0
	c.overwrites = c.reverts || c.upload && (!c.mcp || m.random.IntN(2) == 0)
	from, to = workspace, laptop
	if c.upload {
		from, to = to, from
	}
	c.top = pick(m, "p", pick(m, modelPaths...))
	kind, _, _ := strings.Cut(from.now[c.top], " ")
	return c, from, to, (kind == "dir" || kind == "file" && c.mcp) && to.now.reaches(c.top) && (to.now[c.top] == "" || strings.HasPrefix(to.now[c.top], kind))
}

func (c modelCopy) args() []string {
	if c.mcp {
		tool, args := "download_files", map[string]any{"path": c.top, "local_path": c.top}
		if c.overwrites {
			args["if_exists"] = "overwrite"
		}
		if c.upload {
			tool = "upload_files"
		}
		if c.upload && c.reverts {
			args["discard_remote"] = true
		}
		text, _ := json.Marshal(args)
		return []string{"mcp", "--local-dir", ".", "call", tool, string(text)}
	}
	args, revert := []string{"file", "sync", "-v", ":" + c.top, c.top}, "--discard-local"
	if c.upload {
		args[3], args[4], revert = args[4], args[3], "--discard-remote"
	}
	if c.deletes {
		args = append(args, "--delete")
	}
	if c.reverts {
		args = append(args, revert)
	}
	return args
}

func (m *copyModel) copy(laptop, workspace *site) {
	c, from, to, ok := m.choose(laptop, workspace)
	for tries := 0; !ok && tries < 20; tries++ {
		c, from, to, ok = m.choose(laptop, workspace)
	}
	if ok && m.random.IntN(4) == 0 {
		m.killAt = 1 - m.random.Float64()
	}
	m.run(c, laptop, workspace, from, to, ok)
	if ok && m.killed { // the agent works on, and the user copies in either direction
		m.log = append(m.log, "killed")
		m.rewrite(workspace, c.top)
		next := modelCopy{top: c.top, mcp: c.mcp, upload: m.random.IntN(3) > 0}
		next.overwrites = next.upload && !next.mcp
		from, to = workspace, laptop
		if next.upload {
			from, to = to, from
		}
		m.run(next, laptop, workspace, from, to, from.now[c.top] != "")
	}
}

// rewrite gives new content to some of the files at or below top.
func (m *copyModel) rewrite(s *site, top string) {
	for _, p := range pathsOf(s.now.below(top)) {
		if strings.HasPrefix(s.now[p], "file") && m.random.IntN(3) > 0 {
			m.edits++
			script := fmt.Sprintf("echo v%d >%s", m.edits, p)
			s.pending += script + "\n"
			m.log = append(m.log, s.name+": "+script)
		}
	}
}

func (m *copyModel) run(c modelCopy, laptop, workspace, from, to *site, ok bool) {
	for _, s := range []*site{laptop, workspace} {
		if s.pending != "" {
			s.read()
		}
	}
	if !ok {
		return
	}
	pair := [2]*site{laptop, workspace}
	c.source, c.dest, c.shared = from.now, to.now, tree{}
	maps.Copy(c.shared, m.shared[pair])
	c.forget()
	output, succeeded := m.skerry(laptop, workspace, c.args()...)
	m.log = append(m.log, fmt.Sprintf("%s with %s: %s", laptop.name, workspace.name, strings.Join(c.args(), " ")))
	c.destAfter = to.read()
	if c.isRefused() {
		m.require(!succeeded && maps.Equal(c.dest, c.destAfter), "this copy must change nothing:\n%s%v", output, c)
		return
	}
	if m.killed {
		m.checkKilled(c)
	} else {
		m.check(c, laptop, workspace, output, succeeded)
	}
	c.remember()
	m.shared[pair] = c.shared
}

// isRefused reports whether a deletion's source is empty or, in a download, has none of several synced files.
func (c modelCopy) isRefused() bool {
	source, extra, synced, remains := c.source.below(c.top), false, 0, false
	for p := range c.dest.below(c.top) {
		extra = extra || source[p] == "" && c.clash(p) == ""
	}
	for p := range c.shared.below(c.top) {
		if c.shared.isLeaf(p) {
			synced, remains = synced+1, remains || source[p] != ""
		}
	}
	empty := !slices.ContainsFunc(pathsOf(source), func(p string) bool { return source[p] != "dir" || p != c.top && c.dest[p] != "dir" })
	return c.deletes && extra && (empty || !c.upload && !c.reverts && synced > 1 && !remains)
}

func (m *copyModel) check(c modelCopy, laptop, workspace *site, output string, succeeded bool) {
	mustFail := false
	for _, p := range pathsOf(c.source, c.dest, c.destAfter) {
		if !within(p, c.top) {
			m.require(c.destAfter[p] == c.dest[p] || within(c.top, p), "%s is outside the copy:\n%s%v", p, output, c)
		}
		if !within(p, c.top) || !c.source.isLeaf(p) && !c.dest.isLeaf(p) && !c.destAfter.isLeaf(p) {
			continue
		}
		v := c.expect(p)
		mustFail = mustFail || v.fails
		m.require(c.destAfter[p] == v.want, "%s is %q, want %q:\n%s%v", p, c.destAfter[p], v.want, output, c)
		m.require(!v.named || c.names(output, p), "%s was kept, but is not named:\n%s%v", p, output, c)
		if v.restorable && c.upload {
			m.require(m.snapshotHas(laptop, workspace, output, p, c.dest[p]), "no command restores %s:\n%s%v", p, output, c)
		} else if !c.upload && c.dest.isLeaf(p) && c.destAfter[p] != c.dest[p] && (v.restorable || v.want == "") {
			m.require(backupHas(output, p, c.dest[p]), "no backup has %s:\n%s%v", p, output, c)
		}
	}
	m.require(!mustFail || !succeeded, "a conflict is a failure:\n%s%v", output, c)
	m.require(mustFail || succeeded || !c.upload && c.deletes && c.hasDirInConflict(), "the copy has failed without a conflict:\n%s%v", output, c)
}

// hasDirInConflict reports whether only the destination has an empty directory, in place of a shared file or without a record.
func (c modelCopy) hasDirInConflict() bool {
	return slices.ContainsFunc(pathsOf(c.dest.below(c.top)), func(p string) bool {
		return c.dest[p] == "dir" && len(c.dest.below(p)) == 1 && c.source[p] == "" && (!c.recorded(p) || c.shared.isLeaf(p))
	})
}

// names reports whether the output has the path, or a directory above it.
func (c modelCopy) names(output, p string) bool {
	if p == c.top {
		return strings.Contains(output, p)
	}
	for ; p != c.top; p = path.Dir(p) {
		if regexp.MustCompile(`(?m)(^keep|[:;,]|^) ?` + strings.TrimPrefix(p, c.top+"/") + `($|[,:;])`).MatchString(output) {
			return true
		}
	}
	return false
}

var (
	restoreCommand = regexp.MustCompile(`skerry workspace restore (\S+) --path \./(\S+)`)
	backupPlace    = regexp.MustCompile(`kept for 30 days (?:as|below) ([^\s;]+)`)
)

func (m *copyModel) snapshotHas(laptop, workspace *site, output, p, content string) bool {
	return slices.ContainsFunc(restoreCommand.FindAllStringSubmatch(output, -1), func(command []string) bool {
		if !within(p, command[2]) {
			return false
		}
		kind, want, _ := strings.Cut(content, " ")
		args := map[string][]string{"file": {"file", "cat", p}, "link": {"file", "ls", "--json", path.Dir(p)}}[kind]
		got, ok := m.skerry(laptop, workspace, append(args, "--snapshot", command[1])...)
		return ok && (got == want+"\n" || strings.Contains(got, `"`+want+`"`))
	})
}

func backupHas(output, p, content string) (found bool) {
	for _, place := range backupPlace.FindAllStringSubmatch(output, -1) {
		_ = filepath.WalkDir(place[1], func(name string, _ fs.DirEntry, _ error) error {
			text, _ := os.ReadFile(name)
			target, _ := os.Readlink(name)
			found = found || strings.HasSuffix(name, "/"+p) && (content+"\n" == "file "+string(text) || content == "link "+target)
			return nil
		})
	}
	return found
}
