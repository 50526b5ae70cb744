package console

import (
	"net/url"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

type artifactData struct {
	List    *skerryv1.GetArtifactResponse
	Version *skerryv1.ArtifactVersion
	Preview preview
	// Err says why the content is missing, while the versions can still be listed.
	Err error
	// RecipeErr says why the version has no Recipe that the visitor can see.
	Recipe    *skerryv1.GetRecipeResponse
	RecipeErr error
}

func artifactSelector(v *visit) (*skerryv1.ArtifactSelector, error) {
	version, err := v.number("version")
	return &skerryv1.ArtifactSelector{Id: v.PathValue("id"), Version: version}, err
}

func artifactPage(v *visit) (any, error) {
	selector, err := artifactSelector(v)
	if err != nil {
		return nil, err
	}
	line, err := v.number("line")
	if err != nil {
		return nil, err
	}
	var d artifactData
	d.List, err = call(v, v.api.artifacts.GetArtifact, &skerryv1.GetArtifactRequest{
		Artifact: &skerryv1.ArtifactSelector{Id: selector.Id}, Limit: 20, PageToken: v.Query("page")})
	if err != nil {
		return nil, err
	}
	var content *skerryv1.ReadArtifactResponse
	if content, d.Err = call(v, v.api.artifacts.ReadArtifact, &skerryv1.ReadArtifactRequest{Artifact: selector, Offset: uint64(line)}); d.Err == nil {
		d.Version = content.Version
		// An artifact's own name need not have an extension.
		d.Preview = previewOf(v, d.Version.GetOrigin().GetPath(), link("artifacts/"+url.PathEscape(selector.Id)+"/raw", "version", d.Version.GetNumber()), content)
	}
	d.Recipe, d.RecipeErr = call(v, v.api.recipes.GetRecipe, &skerryv1.GetRecipeRequest{Artifact: selector})
	return d, nil
}
