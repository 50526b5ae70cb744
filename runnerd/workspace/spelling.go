package workspace

import (
	"context"
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"

	"skerry.internal/cas"
	"skerry.internal/internal/api/wspath"
	"skerry.internal/proto/problem"
)

// maxRespelled limits the components of a path that is searched for by spelling.
const maxRespelled = 64

// maxProbed limits the top-level directories that are searched for a missing path.
const maxProbed = 64

// resolvePrinted resolves p literally, or else as a printed form of a path. If
// neither exists, the error suggests a similar path.
func resolvePrinted(ctx context.Context, s fileSource, p string, follow bool) (cas.Entry, string, error) {
	e, resolved, err := s.resolve(ctx, p, follow)
	var missing *problem.Error
	if !errors.As(storeError("path", err), &missing) || missing.Reason != problem.NotFound {
		return e, resolved, err
	}
	raw, err := rawPath(ctx, s, p)
	if err != nil {
		return e, "", err
	}
	if raw != p {
		return s.resolve(ctx, raw, follow)
	}
	if near := suggest(ctx, s, p); near != "" {
		missing.Message += fmt.Sprintf(" (did you mean %q?)", near)
	} else if wspath.CheckLiteral("path", p) != nil || strings.Contains(p, "*") {
		missing.Message += " (~, variables and wildcards are not expanded)"
	}
	return e, "", missing
}

// targetPath is CleanPath for a call that changes a file in tree. It accepts printed
// forms, and refuses shell syntax unless that names an existing entry.
func targetPath(tree, asked string) (string, error) {
	p, err := CleanPath("path", asked)
	if err != nil {
		return "", err
	}
	ctx, s := context.Background(), liveSource(tree)
	first, _, _ := strings.Cut(p, "/")
	if dir, _, ok := strings.Cut(first, `\`); ok && dir != "" && hasPath(ctx, s, dir) && !hasPath(ctx, s, first) && !strings.HasPrefix(asked, "./") {
		return "", problem.Invalid("path", "separate directories with /, or put ./ before a literal name", "a backslash is not a separator")
	}
	if err := wspath.CheckLiteral("path", asked); err != nil && !hasPath(ctx, s, first) {
		return "", err
	}
	if !strings.ContainsAny(p, "\"\uFFFD") || hasPath(ctx, s, p) {
		return p, nil
	}
	return rawPath(ctx, s, p)
}

func hasPath(ctx context.Context, s fileSource, p string) bool {
	_, _, err := s.resolve(ctx, p, false)
	return err == nil
}

// rawPath reverses the quoting of listings and git, and Display.
func rawPath(ctx context.Context, s fileSource, p string) (string, error) {
	if text, err := strconv.Unquote(p); err == nil && p[0] == '"' && strings.Contains(p, `\`) {
		if p, err = CleanPath("path", text); err != nil {
			return "", err
		}
	}
	if !strings.Contains(p, "\uFFFD") {
		return p, nil
	}
	raw, rival := respell(ctx, s, p, func(have, want string) bool { return Display(have) == want })
	if rival != "" {
		return "", problem.Invalid("path", fmt.Sprintf("pass one with its quotes, such as %q or %q", raw, rival), "matches several names that are not UTF-8")
	}
	return raw, nil
}

// respell replaces each missing component of p by a similar name in its
// directory. rival is another such path, if there is one.
func respell(ctx context.Context, s fileSource, p string, similar func(have, want string) bool) (found, rival string) {
	names := strings.Split(p, "/")
	for i, want := range names[:min(len(names), maxRespelled)] {
		dir, at, err := s.resolve(ctx, path.Join(names[:i]...), true)
		if err != nil || dir.Type != cas.TypeDir {
			break
		}
		entries, err := s.readDir(ctx, located{at, dir})
		if _, exact := findEntry(entries, want); exact || err != nil {
			continue
		}
		for _, e := range entries {
			if !similar(e.Name, want) || (Floor{}).CheckRead("", path.Join(at, e.Name)) != nil {
				continue
			}
			if names[i] != want {
				rival = path.Join(names...)
			}
			names[i] = e.Name
		}
	}
	return path.Join(names...), rival
}

// suggest returns an existing path that resembles p, or "".
func suggest(ctx context.Context, s fileSource, p string) string {
	bare := strings.NewReplacer(`\ `, " ", "%20", " ", `\`, "/").Replace(strings.Trim(p, " \t\r\n\"'`"))
	for _, prefix := range []string{"file:", "~/", "$PWD/", "workspace/"} {
		bare = strings.TrimPrefix(bare, prefix)
	}
	bare, _, _ = strings.Cut(bare, ":") // a line number or a test name
	bare, err := CleanPath("", bare)
	if err != nil {
		return ""
	}
	for _, similar := range []func(a, b string) bool{strings.EqualFold, nearName} {
		near, _ := respell(ctx, s, bare, similar)
		if _, at, err := s.resolve(ctx, near, false); err == nil && near != p && (Floor{}).CheckRead("", at) == nil {
			return near
		}
	}
	return belowTopLevel(ctx, s, bare)
}

// belowTopLevel finds p in a top-level directory, because commands print paths
// relative to their working directory. It returns "" unless exactly one has it.
func belowTopLevel(ctx context.Context, s fileSource, p string) (found string) {
	root, _, err := s.resolve(ctx, "", true)
	if err != nil || p == "" {
		return ""
	}
	entries, err := s.readDir(ctx, located{"", root})
	if err != nil {
		return ""
	}
	probed := 0
	for _, e := range entries {
		if e.Type != cas.TypeDir || strings.HasPrefix(e.Name, ".") {
			continue
		}
		if probed++; probed > maxProbed {
			return ""
		}
		near := path.Join(e.Name, p)
		if _, at, err := s.resolve(ctx, near, false); err != nil || (Floor{}).CheckRead("", at) != nil {
			continue
		}
		if found != "" {
			return ""
		}
		found = near
	}
	return found
}

// nearName allows another case or Unicode form, and one typo or a missing extension.
func nearName(have, want string) bool {
	if strings.TrimSuffix(have, path.Ext(have)) == want {
		return true
	}
	a, b := []rune(strings.ToLower(norm.NFKC.String(have))), []rune(strings.ToLower(norm.NFKC.String(want)))
	long := len(b) > 3
	for len(a) > 0 && len(b) > 0 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	for len(a) > 0 && len(b) > 0 && a[len(a)-1] == b[len(b)-1] {
		a, b = a[:len(a)-1], b[:len(b)-1]
	}
	swapped := len(a) == 2 && len(b) == 2 && a[0] == b[1] && a[1] == b[0]
	return len(a)+len(b) == 0 || long && (swapped || max(len(a), len(b)) == 1)
}
