package console

import (
	"cmp"
	"slices"

	skerryv1 "skerry.internal/proto/skerry/v1"
)

const packagesPerPage = 400

// environmentRow has the environments on one runner, or why they are missing.
type environmentRow struct {
	Runner string
	List   *skerryv1.ListEnvironmentsResponse
	Err    error
}

func environmentsPage(v *visit) (any, error) {
	workspaces, err := call(v, v.api.workspaces.ListWorkspaces, &skerryv1.ListWorkspacesRequest{})
	var rows []environmentRow
	for _, ws := range workspaces.GetWorkspaces() {
		row := environmentRow{Runner: ws.Runner}
		row.List, row.Err = call(v, v.api.environments.ListEnvironments, &skerryv1.ListEnvironmentsRequest{Runner: ws.Runner})
		rows = append(rows, row)
	}
	return rows, err
}

type environmentData struct {
	List *skerryv1.ListRevisionsResponse
	// Revision is the chosen one, or the head, with one page of its packages.
	Revision *skerryv1.EnvironmentRevision
	Next     string
	// Diff is from the parent revision. It is nil unless both revisions are ready.
	Diff *skerryv1.DiffRevisionsResponse
}

func environmentPage(v *visit) (any, error) {
	list, err := call(v, v.api.environments.ListRevisions, &skerryv1.ListRevisionsRequest{EnvironmentId: v.PathValue("id")})
	d := environmentData{List: list}
	if len(list.GetRevisions()) == 0 {
		return d, err
	}
	id := cmp.Or(v.Query("revision"), list.Environment.GetHead(), list.Revisions[0].Id)
	chosen, err := call(v, v.api.environments.GetRevision, &skerryv1.GetRevisionRequest{RevisionId: id})
	if err != nil {
		return nil, err
	}
	d.Revision = chosen.Revision
	if d.Revision.Packages, d.Next, err = pageOf(v, d.Revision.Packages, packagesPerPage); err != nil {
		return nil, err
	}
	ready := func(id string) bool {
		return slices.ContainsFunc(list.Revisions, func(r *skerryv1.EnvironmentRevision) bool { return r.Id == id && r.State == "ready" })
	}
	if ready(id) && ready(d.Revision.Parent) {
		d.Diff, err = call(v, v.api.environments.DiffRevisions, &skerryv1.DiffRevisionsRequest{Before: d.Revision.Parent, After: id})
	}
	return d, err
}
