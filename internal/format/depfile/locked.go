package depfile

import (
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"

	"skerry.internal/internal/base/lazyre"
)

// LockIndex is an index that packages of a lock came from. Their hashes identify them,
// so they can come from any other.
type LockIndex struct {
	Entry
	// Needed is set if one of them has a local version, such as 2.5+cpu, which a public index cannot have.
	Needed bool
}

// lockWriter adds the packages of any lock to a File.
type lockWriter struct {
	file   *File
	choice *chooser
	budget *budget
}

// release is a locked version of a package in an index.
type release struct {
	name, version, index string
	files                []releaseFile
}

// releaseFile is a wheel or an sdist. hash is ALGORITHM:HEX, or empty.
type releaseFile struct{ name, url, hash string }

func (f releaseFile) fileName() string {
	location, _, _ := strings.Cut(f.url, "#")
	location, _, _ = strings.Cut(location, "?")
	return cmp.Or(f.name, path.Base(location))
}

func (f releaseFile) isWheel() bool { return strings.HasSuffix(f.fileName(), ".whl") }

// foreign reports that the file is a wheel for another platform.
func (f releaseFile) foreign() bool {
	name := f.fileName()
	platforms := name[strings.LastIndex(name, "-")+1:]
	return f.isWheel() && platforms != "any.whl" && !(strings.Contains(platforms, "linux") && strings.Contains(platforms, "_"+machine))
}

var strongHash = lazyre.New(`^sha(256|384|512):\w+$`)

// addRelease pins a release. marker and options are suffixes of its requirement.
func (w *lockWriter) addRelease(r release, marker, options, at string) error {
	if err := w.budget.spend(len(r.name) + len(r.version) + len(r.index) + len(marker)); err != nil {
		return err
	}
	if !plainWord.MatchString(r.name) || !plainWord.MatchString(r.version) {
		return refuse(at, "write the lock again with its tool", "%.80q %.80q is not a package with its version", r.name, r.version)
	}
	usable := slices.DeleteFunc(slices.Clone(r.files), releaseFile.foreign)
	if len(usable) == 0 && len(r.files) > 0 && marker == "" {
		return refuse(at, "lock a version that has a wheel for this platform, or an sdist", "%.80s %.80s has no file for this runner, which is Linux on %s", r.name, r.version, machine)
	}
	if len(usable) == 0 { // pip reports it if the marker holds
		usable = r.files
	}
	var hashes strings.Builder
	hasWheel := slices.ContainsFunc(usable, releaseFile.isWheel)
	for _, f := range usable {
		if strongHash.MatchString(f.hash) {
			hashes.WriteString(" --hash=" + f.hash)
		}
		if sum, ok := strings.CutPrefix(f.hash, "sha256:"); ok && strings.HasPrefix(f.url, "http") && f.isWheel() == hasWheel {
			w.file.URLs[sum] = withoutLogin(f.url)
		}
	}
	if hashes.Len() == 0 {
		w.file.warn(at, "the lock has no hash for %.80s, so only its version is checked", r.name)
	}
	w.file.Pip = append(w.file.Pip, Entry{r.name + "==" + r.version + marker + options + hashes.String(), at})
	w.addLockIndex(r, at)
	return nil
}

var plainWord = lazyre.New(`^\w[\w.!+-]*$`)

func (w *lockWriter) addLockIndex(r release, at string) {
	const maxIndexes = 16
	index := withoutLogin(r.index)
	i := slices.IndexFunc(w.file.LockIndexes, func(known LockIndex) bool { return known.Text == index })
	if isLocal(index) || i < 0 && len(w.file.LockIndexes) == maxIndexes {
		return
	}
	if i < 0 {
		i, w.file.LockIndexes = len(w.file.LockIndexes), append(w.file.LockIndexes, LockIndex{Entry: Entry{index, at}})
	}
	if strings.Contains(r.version, "+") && !w.file.LockIndexes[i].Needed {
		w.file.LockIndexes[i].Needed = true
		w.file.warn(at, "%.80s %.80s is from %.200s, which is searched only if the runner allows it (environments.allow_indexes)", r.name, r.version, index)
	}
}

var login = lazyre.New(`^([A-Za-z+]+://)(?:[^/]*@)?([^/]*)(?:/t/[^/]+)?`)

// withoutLogin removes a user, a password, conda's token and a query, which may be a signature.
func withoutLogin(location string) string {
	location, _, _ = strings.Cut(login.ReplaceAllString(location, "$1$2"), "?")
	return location
}

// gitRequirement converts a git URL as uv and pixi lock it: URL?subdirectory=DIR&tag=TAG#COMMIT.
func gitRequirement(name, locked, at string) (string, error) {
	location, commit, _ := strings.Cut(strings.TrimPrefix(locked, "git+"), "#")
	location, query, _ := strings.Cut(location, "?")
	parameters, _ := url.ParseQuery(query) // it returns those that are valid
	if parameters.Has("path") || parameters.Get("lfs") == "true" {
		return "", refuse(at, "put the package in the workspace, and lock it with a path", "%.80q is an archive in a git repository, or needs Git LFS", name)
	}
	if before, _, named := strings.Cut(path.Base(location), "@"); named && commit != "" { // older locks have the branch here
		location = strings.TrimSuffix(location, path.Base(location)) + before
	}
	if strings.HasPrefix(commit, "subdirectory=") {
		return name + " @ git+" + location + "#" + commit, nil
	}
	return name + " @ git+" + location + prefixed("@", commit) + prefixed("#subdirectory=", parameters.Get("subdirectory")), nil
}

// lockedLocal adds a directory or an archive that a lock names by its path.
func (w *lockWriter) lockedLocal(name, marker, options string, editable bool, at string) error {
	if w.choice.flag(optNoLocal) {
		return nil
	}
	if name = localName(name); !path.IsAbs(name) {
		name = strings.TrimSuffix("./"+path.Clean(name), "/.")
	}
	w.file.FromFileDir, w.file.LockedLocal = true, true
	return w.file.local(Entry{name + marker, at}, editable, options)
}

// LocalRemedy is for a path of a lock that the workspace does not have.
const LocalRemedy = "upload the project (skerry file sync . :project) and name the lock in the workspace (--file :project/LOCK), or add " + optNoLocal + " to install only its dependencies"

// lockedHash returns the option for an archive's hash of the form ALGORITHM:HEX, if pip accepts it.
func (w *lockWriter) lockedHash(hash, at string) string {
	if strongHash.MatchString(hash) {
		return " --hash=" + hash
	}
	if hash != "" {
		w.file.warn(at, "the hash %.100q is not checked: pip accepts only SHA-256, SHA-384 and SHA-512", hash)
	}
	return ""
}

// addLinks adds a directory of packages once. The runner refuses more than a few.
func (w *lockWriter) addLinks(dir, at string) {
	if len(w.file.FindLinks) < maxFiles && !slices.ContainsFunc(w.file.FindLinks, func(l Link) bool { return l.Text == dir }) {
		w.file.FindLinks = append(w.file.FindLinks, Link{Entry{dir, at}, path.Dir(w.file.Path)})
	}
}
