package sciencediscovery

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"unicode/utf16"

	"skerry.internal/client"
	"skerry.internal/internal/base/lazyre"
	"skerry.internal/internal/format/skillpack"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

const maxBundleBody = 64 << 20

var hashPattern = lazyre.New(`^[0-9a-f]{64}$`)

// skillIdentity has the fields of a bundle's id, in their order.
type skillIdentity struct {
	Hash     string `json:"hash"`
	ID       string `json:"id"`
	Revision uint64 `json:"revision"`
	Version  string `json:"version"`
}

type skillFile struct {
	Path, Hash string
	Size       int
	Content    []byte
}

type skillPackage struct {
	skillIdentity
	Files []skillFile
}

func (p skillPackage) verify() (files []skillpack.File, err error) {
	// JavaScript orders strings by UTF-16 code units.
	slices.SortFunc(p.Files, func(a, b skillFile) int {
		return slices.Compare(utf16.Encode([]rune(a.Path)), utf16.Encode([]rune(b.Path)))
	})
	sum := sha256.New()
	for _, f := range p.Files {
		if f.Size != len(f.Content) || f.Hash != hexSum(f.Content) {
			return nil, fmt.Errorf("%.200q does not match its size and hash", f.Path)
		}
		fmt.Fprintf(sum, "%d:%s:%d:%s", len(f.Path), f.Path, f.Size, f.Content)
		files = append(files, skillpack.File{Path: p.ID + "/" + f.Path, Data: f.Content})
	}
	switch {
	case p.Revision == 0:
		return nil, errors.New("revision must be positive")
	case !slices.ContainsFunc(p.Files, func(f skillFile) bool { return f.Path == skillpack.ManifestName }):
		return nil, errors.New("the package has no SKILL.md")
	case hex.EncodeToString(sum.Sum(nil)) != p.Hash:
		return nil, errors.New("the package does not match its hash")
	}
	return files, skillpack.CheckName(p.ID)
}

func packBundle(packages []skillPackage) (id string, archive []byte, err error) {
	if len(packages) == 0 {
		return "", nil, errors.New("skills: is empty")
	}
	slices.SortFunc(packages, func(a, b skillPackage) int { return strings.Compare(a.ID, b.ID) })
	var identities []skillIdentity
	var all []skillpack.File
	for _, p := range packages {
		files, err := p.verify()
		if err != nil {
			return "", nil, fmt.Errorf("skill %.80q: %w", p.ID, err)
		}
		identities, all = append(identities, p.skillIdentity), append(all, files...)
	}
	var canonical bytes.Buffer
	encoder := json.NewEncoder(&canonical)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(identities); err != nil {
		return "", nil, err
	}
	archive, err = skillpack.Pack(all)
	return hexSum(bytes.TrimSpace(canonical.Bytes())), archive, err
}

// skills stores bundles as artifacts. A bundle's root is its artifact's name.
type skills struct {
	api     *client.Client
	agent   string
	storing sync.Mutex
}

func (s *skills) register(m router) {
	m.route("GET /skill-packages/{id}", http.StatusOK, s.get)
	m.route("POST /skill-packages", http.StatusOK, s.put)
}

func (s *skills) root(id string) string { return s.agent + "/skills/" + id + ".tar" }

func (s *skills) latest(ctx context.Context, id string) (*skerryv1.ArtifactVersion, error) {
	res, err := call(ctx, s.api.Artifacts.GetArtifact, &skerryv1.GetArtifactRequest{Artifact: &skerryv1.ArtifactSelector{Name: s.root(id)}, Limit: 1})
	if reason(err) == problem.NotFound {
		err = nil
	}
	return res.GetArtifact().GetLatest(), err
}

// intact is false if the content is lost, or another agent of the project replaced it.
func (s *skills) intact(v *skerryv1.ArtifactVersion) bool {
	return v.GetOrigin().GetAgent() == s.agent && v.GetState() != skerryv1.ArtifactLost
}

func (s *skills) get(r *http.Request) (any, error) {
	id := r.PathValue("id")
	if !hashPattern.MatchString(id) {
		return nil, errors.New("the bundle id must be a hexadecimal SHA-256")
	}
	if v, err := s.latest(r.Context(), id); !s.intact(v) {
		return object{"id": id}, err
	}
	return object{"id": id, "root": s.root(id)}, nil
}

func (s *skills) put(r *http.Request) (any, error) {
	var bundle struct{ Skills []skillPackage }
	if err := decode(r, maxBundleBody, &bundle); err != nil {
		return nil, err
	}
	id, archive, err := packBundle(bundle.Skills)
	if err != nil {
		return nil, err
	}
	s.storing.Lock()
	defer s.storing.Unlock()
	return object{"id": id, "root": s.root(id)}, retry(r.Context(), hold, func() error { return s.store(r.Context(), id, archive) })
}

func (s *skills) store(ctx context.Context, id string, archive []byte) error {
	v, err := s.latest(ctx, id)
	if err != nil || s.intact(v) {
		return err
	}
	if v != nil {
		if _, err := call(ctx, s.api.Artifacts.DeleteArtifact, &skerryv1.DeleteArtifactRequest{Artifact: &skerryv1.ArtifactSelector{Name: s.root(id)}}); err != nil {
			return err
		}
	}
	header := &skerryv1.UploadHeader{Path: "skills/" + id + ".tar", IfExists: "overwrite"}
	if err := upload(ctx, s.api, header, func(w io.Writer) error { _, err := w.Write(archive); return err }); err != nil {
		return err
	}
	res, err := call(ctx, s.api.Artifacts.DeclareArtifacts, &skerryv1.DeclareArtifactsRequest{Paths: []string{header.Path}, Name: s.root(id), NoRecipe: true})
	if err == nil && res.Results[0].Problem != nil {
		err = errors.New(res.Results[0].Message)
	}
	_, leftover := call(ctx, s.api.Files.DeleteFile, &skerryv1.DeleteFileRequest{Path: header.Path})
	return cmp.Or(err, leftover)
}
