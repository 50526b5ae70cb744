package depfile

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/decodelimit"
)

// An 8 MiB pixi.lock has about 220,000 items.
var (
	lockLimits     = decodelimit.Limits{Items: 250_000}
	lockNodeLimits = decodelimit.Limits{Depth: 100, Items: 750_000}
)

var (
	lockVersionMark = lazyre.New(`^version *: *["']?\d+["']?\s*(#.*)?$`)
	lockContentMark = lazyre.New(`^(package|environments) *:`)
)

// node is a part of a YAML document, or nil for one that is missing. The decoder of the
// library is not used, because it is quadratic in the keys of a mapping and drops positions.
type node struct{ *yaml.Node }

func (n node) content(kind yaml.Kind) []*yaml.Node {
	if n.Node == nil || cmp.Or(n.Alias, n.Node).Kind != kind {
		return nil
	}
	return cmp.Or(n.Alias, n.Node).Content
}

func (n node) get(key string) node {
	for pair := range slices.Chunk(n.content(yaml.MappingNode), 2) {
		if pair[0].Value == key {
			return node{pair[1]}
		}
	}
	return node{}
}

func (n node) keys() (out []string) {
	for pair := range slices.Chunk(n.content(yaml.MappingNode), 2) {
		out = append(out, pair[0].Value)
	}
	return out
}

func (n node) list() (out []node) {
	for _, item := range n.content(yaml.SequenceNode) {
		out = append(out, node{item})
	}
	return out
}

func (n node) value() string {
	if n.Node == nil || n.ShortTag() == "!!null" {
		return ""
	}
	return cmp.Or(n.Alias, n.Node).Value
}

func (n node) text(key string) string { return n.get(key).value() }

func (n node) values() (out []string) {
	for _, item := range n.list() {
		out = append(out, item.value())
	}
	return out
}

// yamlLock reads conda-lock.yml or pixi.lock.
func (p *parser) yamlLock(text string) error {
	document, err := p.document(text, lockLimits)
	if err != nil {
		return err
	}
	if over := lockNodeLimits.YAMLNode(document); over != nil {
		return refuse(p.Path, over.Remedy, "%v", over)
	}
	p.Manager = "conda"
	if root := (node{document}); root.get("environments").Node != nil {
		err = (&pixiLockReader{file: &p.File, choice: p.choice, locked: p.locked, beside: p.beside}).read(root)
	} else {
		err = (&condaLockReader{file: &p.File, choice: p.choice, locked: p.locked}).read(root)
	}
	p.inferLanguage()
	return err
}

func (w *lockWriter) noPlatform(at string, have []string) error {
	return refuse(at, "add "+condaPlatform+" to the project's platforms, and lock it again", "has no packages for this runner, which is %s; it is for: %s", condaPlatform, cmp.Or(listed(have), "no platform"))
}

// condaLockReader reads conda-lock.yml.
type condaLockReader struct {
	file   *File
	choice *chooser
	locked *lockWriter
}

// read selects what "conda-lock install" does. Versions 2 and 3 are those of early pixi.
func (r *condaLockReader) read(root node) error {
	if version := root.text("version"); !slices.Contains([]string{"1", "2", "3"}, version) {
		return refuse(r.file.Path, "give the output of: conda-lock render --kind explicit", "version %.20q of conda-lock.yml is not supported", version)
	}
	var platforms, categories []string
	var own []node
	for _, pkg := range root.get("package").list() {
		if platforms = append(platforms, pkg.text("platform")); pkg.text("platform") == condaPlatform {
			own, categories = append(own, pkg), append(categories, categoriesOf(pkg)...)
		}
	}
	if len(own) == 0 {
		return r.locked.noPlatform(r.file.Path, platforms)
	}
	wanted, err := r.categories(categories)
	if err != nil {
		return err
	}
	seen := map[[2]string]bool{} // a package is repeated for each of its categories
	for _, pkg := range own {
		id := [2]string{pkg.text("manager"), pkg.text("name")}
		if seen[id] || strings.HasPrefix(id[1], "__") || !slices.ContainsFunc(categoriesOf(pkg), func(c string) bool { return slices.Contains(wanted, normalKey(c)) }) {
			continue
		}
		seen[id] = true
		if err := r.addPackage(pkg); err != nil {
			return err
		}
	}
	return nil
}

func categoriesOf(pkg node) []string {
	if several := pkg.get("categories").values(); several != nil {
		return several
	}
	return []string{cmp.Or(pkg.text("category"), "main")}
}

// categories returns main, dev and the chosen ones. conda-lock calls those extras.
func (r *condaLockReader) categories(have []string) ([]string, error) {
	have = slices.Compact(slices.Sorted(slices.Values(have)))
	extras, err := r.choice.chosenOf(optExtra, have)
	if !r.choice.flag(optNoDefaultGroups) {
		extras = append(extras, "dev")
	}
	r.choice.flag(optNoLocal)
	return append(extras, "main"), err
}

func (r *condaLockReader) addPackage(pkg node) error {
	at, hash := position(r.file.Path, pkg.Line), pkg.get("hash")
	switch manager := pkg.text("manager"); manager {
	case "conda":
		return r.locked.pin(pkg.text("url"), hash.text("sha256"), hash.text("md5"), at)
	case "pip", "pypi":
		location := pkg.text("url")
		if source := pkg.get("source").text("url"); source != "" && !strings.HasPrefix(location, "git+") {
			location = "direct+" + source
		}
		return r.locked.pipOnConda(pipPackage{name: pkg.text("name"), version: pkg.text("version"), location: location, sha256: hash.text("sha256")}, at)
	default:
		return refuse(at, "write the lock again with conda-lock", "%.40q is not a package manager", manager)
	}
}

var condaArchive = lazyre.New(`^(.+)-([^-]+)-([^-]+)\.(?:conda|tar\.bz2)$`)

// pin adds a conda package by its URL.
func (w *lockWriter) pin(location, sha256, md5, at string) error {
	if err := w.budget.spend(len(location)); err != nil {
		return err
	}
	dir, file := path.Split(withoutLogin(location))
	file, err := url.PathUnescape(file) // an epoch is written as 1%21
	m := condaArchive.FindStringSubmatch(file)
	if err != nil || m == nil || !strings.Contains(dir, "://") {
		return refuse(at, "publish the package in a channel, and lock it again", "%.120q is not the URL of a built conda package", withoutLogin(location))
	}
	if sha256 != "" {
		md5 = ""
	}
	w.file.Pinned = append(w.file.Pinned, Pinned{Name: m[1], Version: m[2], Build: m[3], URL: dir + file, SHA256: sha256, MD5: md5, At: at})
	return nil
}

// pipPackage is a Python package of a conda lock.
type pipPackage struct {
	name, version, sha256, index string
	// location is a path, the URL of an index's file, or a URL after git+ or direct+.
	location string
	editable bool
}

// pipOnConda adds a package without its dependencies, as conda-lock and pixi do: conda
// may provide them under other names.
func (w *lockWriter) pipOnConda(pkg pipPackage, at string) error {
	const options = " --no-deps"
	hash := prefixed("sha256:", pkg.sha256)
	location, direct := strings.CutPrefix(pkg.location, "direct+")
	switch {
	case strings.HasPrefix(location, "git+"):
		line, err := gitRequirement(pkg.name, location, at)
		w.file.Pip = append(w.file.Pip, Entry{line + options, at})
		return err
	case location == "":
		return refuse(at, "write the lock again with its tool", "%.80q has no URL or path", pkg.name)
	case isLocal(location) && packageFile.MatchString(location):
		return w.lockedLocal(location, "", options+w.lockedHash(hash, at), false, at)
	case isLocal(location): // a directory's hash covers only its metadata
		return w.lockedLocal(location, "", options, pkg.editable, at)
	case direct:
		w.file.Pip = append(w.file.Pip, Entry{pkg.name + " @ " + location + options + w.lockedHash(hash, at), at})
		return nil
	}
	location, fragment, _ := strings.Cut(location, "#")
	hash = cmp.Or(hash, strings.Replace(fragment, "=", ":", 1))
	return w.addRelease(release{pkg.name, pkg.version, pkg.index, []releaseFile{{url: location, hash: hash}}}, "", options, at)
}

var (
	packageFile = lazyre.New(`\.(whl|tar(\.\w+)?|tgz|zip)$`)
	pipComment  = lazyre.New(`^# pip +([\w.-]+) *(?:@ *(\S+)|===? *(\S+?)(?: +--hash=sha256:(\w+))?) *$`)
	pipLike     = lazyre.New(`^# pip +[\w.-]+(\[.*\])? *(@|==)`)
	releaseName = lazyre.New(`^(?:([\w.]+)-([\w.!+]+)(?:-[\w.]+){3,4}\.whl|([\w.-]+)-(\d[\w.!+]*?)\.(?:tar\.\w+|tgz|zip))$`)
)

// pipComments reads the "# pip" lines that conda-lock adds to an explicit list of count packages.
func (w *lockWriter) pipComments(text string, count int) error {
	number := 0
	for line := range strings.SplitSeq(text, "\n") {
		number++
		if line = strings.TrimSpace(line); !strings.HasPrefix(line, "# pip ") || !pipLike.MatchString(line) {
			continue
		}
		at, m := position(w.file.Path, number), pipComment.FindStringSubmatch(line)
		if count++; count > maxLines {
			return tooManyLines(at)
		}
		var err error
		switch {
		case m == nil:
			err = refuse(at, "write it as: # pip NAME @ URL", "is not a pip package as conda-lock writes it")
		case m[2] == "":
			err = w.addRelease(release{name: m[1], version: m[3], files: []releaseFile{{hash: prefixed("sha256:", m[4])}}}, "", " --no-deps", at)
		default:
			err = w.pipOnConda(commentedPackage(m[1], m[2]), at)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// commentedPackage takes a URL with a hash and the name of a release for the file of an index.
func commentedPackage(name, location string) pipPackage {
	bare, sha256, _ := strings.Cut(location, "#sha256=")
	sha256, more, _ := strings.Cut(sha256, "&")
	pkg := pipPackage{name: name, location: "direct+" + bare + prefixed("#", more), sha256: sha256}
	file, _ := url.PathUnescape(path.Base(bare))
	if m := releaseName.FindStringSubmatch(file); m != nil && sha256 != "" && more == "" && normalKey(m[1]+m[3]) == normalKey(name) {
		pkg.location, pkg.version = bare, m[2]+m[4]
	}
	return pkg
}
