package mcp

import (
	"context"
	"crypto/rand"
	"fmt"
	"path"
	"strings"

	"skerry.internal/internal/format/skillpack"
	"skerry.internal/proto/problem"
	skerryv1 "skerry.internal/proto/skerry/v1"
	"skerry.internal/proto/skerry/v1/skerryv1connect"
)

// skillCreator is built in, unless the project publishes a skill of that name.
const skillCreator = "skill-creator"

const skillCreatorText = `Create a skill for a procedure that other agents will need again.
1. Call read_skill without skillId, and improve an existing skill if one fits.
2. Choose a name of lower-case words joined by hyphens. In the description, say what the skill does and when to use it.
3. Write the instructions as short Markdown steps, with inputs, outputs and checks. Include no secrets.
4. Put scripts and long references in resources, and test the scripts first. Commands will find them read-only in /skills/NAME.
5. Call create_skill with the whole package. It replaces any draft of that name and stays inactive until a person publishes it.`

var skillTools = []tool{{
	name: "read_skill", title: "Read a skill", toolset: "skills", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Read a skill's instructions and list its resources. Without skillId, list the project's skills. Commands, scriptPath, read_file and list_files find a skill at /skills/NAME.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		ID string `json:"skillId,omitempty" max:"64" jsonschema:"Skill name."`
	}) (*result, error) {
		if a.ID == "" {
			return forward(ctx, c.skills().ListSkills, &skerryv1.ListSkillsRequest{}, skillListText)
		}
		return readSkill(ctx, c, a.ID, "")
	}),
}, {
	name: "read_skill_resource", title: "Read a skill's resource", toolset: "skills", permission: skerryv1.PermissionFiles, effect: readOnly,
	description: "Read a text file of a skill, up to 1 MiB. Nothing is run or installed.",
	handler: typed(func(ctx context.Context, c Clients, a struct {
		ID   string `json:"skillId" max:"64" jsonschema:"Skill name."`
		Path string `json:"path" jsonschema:"Path within the skill, as listed by read_skill."`
	}) (*result, error) {
		if rest, ok := skillpack.CutDir(a.Path); ok {
			a.Path = strings.TrimPrefix(rest, a.ID+"/")
		}
		return readSkill(ctx, c, a.ID, path.Clean(a.Path))
	}),
}, {
	name: "create_skill", title: "Draft a skill", toolset: "skills", permission: skerryv1.PermissionFiles, effect: idempotent,
	description: "Save a skill as an inactive draft for a person to review and publish. The same name replaces the draft. Read the skill skill-creator first. Child agents cannot create skills.",
	handler:     typed(createSkill),
}}

func (c Clients) skills() skerryv1connect.SkillServiceClient {
	return skerryv1connect.NewSkillServiceClient(c.API.Connection())
}

func skillListText(res *skerryv1.ListSkillsResponse) string {
	var text strings.Builder
	for _, s := range res.Skills {
		if s.Draft { // nobody has reviewed its description
			s.Description = "a draft that awaits review"
		}
		s.Description = clipText(s.Description, maxText/2/len(res.Skills))
		fmt.Fprintf(&text, "%s: %s\n", s.Name, s.Description)
	}
	return text.String() + "Read " + skillCreator + " before you create a skill."
}

func readSkill(ctx context.Context, c Clients, name, file string) (*result, error) {
	res, err := invoke(ctx, c.skills().ReadSkill, &skerryv1.ReadSkillRequest{Skill: &skerryv1.SkillSelector{Name: name}, Path: file})
	switch unknown := problem.Of(err).GetField() == "name"; {
	case unknown && name == skillCreator && file == "":
		return message(&skerryv1.ReadSkillResponse{Skill: &skerryv1.Skill{Name: name}, Text: skillCreatorText}, "Built-in skill "+name, skillCreatorText)
	case unknown:
		e := problem.Missing("skillId", "the project has no published skill %q; a draft needs an admin's review first", name)
		e.Remedy = "call read_skill without skillId to list the skills"
		return nil, e
	case err != nil:
		return nil, err
	}
	head := fmt.Sprintf("Skill %s, revision %d, at %s", name, res.Skill.GetRevision(), path.Join(skillpack.Dir, name, file))
	if file != "" {
		res.Files = nil
	}
	for _, f := range res.Files {
		head += fmt.Sprintf("\n%s (%d bytes)", f.Path, f.Size)
		f.Type, f.Mode, f.Digest = "", 0, ""
	}
	r, err := message(res, res.Text)
	if err == nil {
		r.heading = clipText(head, longText-outputText-1<<10)
	}
	return r, err
}

type skillArgs struct {
	Name          string `json:"name" max:"64" jsonschema:"Lower-case letters, digits and single hyphens."`
	Description   string `json:"description" max:"1024" jsonschema:"What the skill does and when to use it."`
	Instructions  string `json:"instructions" bytes:"524288" jsonschema:"Markdown body of SKILL.md, without front matter."`
	Version       string `json:"version,omitempty" max:"100" jsonschema:"Version label, such as 1.0.0."`
	License       string `json:"license,omitempty" jsonschema:"License name."`
	Compatibility string `json:"compatibility,omitempty" max:"500" jsonschema:"Required programs, packages or network access."`
	AllowedTools  string `json:"allowedTools,omitempty" jsonschema:"Tools that the skill uses, separated by spaces. Not enforced."`
	Resources     []struct {
		Path    string `json:"path" jsonschema:"Path within the skill, such as scripts/plot.py."`
		Content string `json:"content" jsonschema:"Text of the file."`
	} `json:"resources,omitempty" max:"50" jsonschema:"Up to 50 further files."`
}

func (a skillArgs) archive() ([]byte, error) {
	if err := skillpack.CheckName(a.Name); err != nil {
		return nil, problem.Invalid("name", "use a name such as plot-style", "%v", err)
	}
	if strings.TrimSpace(a.Description) == "" {
		return nil, problem.Invalid("description", "say what the skill does and when to use it", "is blank")
	}
	m := skillpack.Manifest{Name: a.Name, Description: a.Description, Instructions: a.Instructions, License: a.License, Compatibility: a.Compatibility}
	if a.Version != "" {
		m.Metadata = map[string]any{"version": a.Version}
	}
	if a.AllowedTools != "" {
		m.AllowedTools = a.AllowedTools
	}
	manifest, err := m.File()
	if err == nil {
		_, err = skillpack.ParseManifest(manifest.Data)
	}
	if err != nil {
		return nil, problem.Invalid("instructions", "move long text to resources", "%v", err)
	}
	files := []skillpack.File{manifest}
	for _, r := range a.Resources {
		files = append(files, skillpack.File{Path: a.Name + "/" + strings.TrimPrefix(r.Path, "./"), Data: []byte(r.Content), Executable: strings.HasPrefix(r.Content, "#!")})
	}
	archive, err := skillpack.Pack(files)
	if err != nil {
		return nil, problem.Invalid("resources", "use distinct relative paths other than SKILL.md", "%v", err)
	}
	if len(archive) > 8<<20 {
		return nil, problem.Limit("resources", "8 MiB together", "leave data out of the skill")
	}
	return archive, nil
}

// createSkill passes the package through a temporary file of the workspace.
func createSkill(ctx context.Context, c Clients, a skillArgs) (*result, error) {
	archive, err := a.archive()
	if err != nil {
		return nil, err
	}
	files, file := skerryv1connect.NewFileServiceClient(c.API.Connection()), ".skill-"+rand.Text()+".tar"
	if _, err := invoke(ctx, files.WriteFile, &skerryv1.WriteFileRequest{Path: file, Content: &skerryv1.WriteFileRequest_Data{Data: archive}, Concurrent: new(true)}); err != nil {
		return nil, err
	}
	defer func() { // a leftover only takes space
		_, _ = invoke(context.WithoutCancel(ctx), files.DeleteFile, &skerryv1.DeleteFileRequest{Path: file, Concurrent: new(true)})
	}()
	return forward(ctx, c.skills().DraftSkill, &skerryv1.DraftSkillRequest{Path: file}, func(*skerryv1.DraftSkillResponse) string {
		return "Saved the draft " + a.Name + ". It is inactive until a person publishes it."
	})
}
