package outcome

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"skerry.internal/internal/api/chain"
	"skerry.internal/internal/api/platform"
	"skerry.internal/internal/format/units"
	skerryv1 "skerry.internal/proto/skerry/v1"
)

// Recipe says in one line whether a version has a recipe, and what that costs.
func Recipe(s *skerryv1.RecipeStatus) string {
	switch s.GetState() {
	case "":
		return "none"
	case skerryv1.RecipeNone:
		return "none: " + s.GetReason()
	}
	text := "private"
	if s.GetShared() {
		text = "shared"
	}
	if s.GetChainShared() {
		text += " with its chain"
	}
	text += ", " + units.FormatSize(s.GetBytes())
	if s.GetCountedBytes() != s.GetBytes() {
		text += fmt.Sprintf(" (%s counted)", units.FormatSize(s.GetCountedBytes()))
	}
	if s.GetState() != skerryv1.ArtifactAvailable {
		text += ", " + s.GetState()
	}
	return strings.TrimSuffix(text+"; "+s.GetReason(), "; ")
}

// Author names the execution that made a declared file, or may have. Its text may contain any text of a user.
func Author(a *skerryv1.ResultAuthor, declared string) string {
	text := a.GetExecutionId()
	if a.GetPath() != declared {
		text += ", as " + a.GetPath()
	}
	return text + ": " + cmp.Or(a.GetCommand(), "(its record has expired)")
}

// PruneWarning names the results that lose their recipes if only keep snapshots stay, or returns "".
func PruneWarning(keep uint32, preview *skerryv1.GetStorageResponse) string {
	u := preview.GetUndeclared()
	switch {
	case keep == 0:
		return ""
	case u == nil:
		return "it could not be checked whether undeclared results need these snapshots for a recipe"
	case u.GetTotal() == 0:
		return ""
	}
	var names []string
	for _, f := range u.GetFiles() {
		names = append(names, f.GetPath())
	}
	text := fmt.Sprintf("undeclared results that cannot get a recipe without these snapshots: %d", u.GetTotal())
	if len(names) == 0 {
		return text
	}
	if len(names) < int(u.GetTotal()) {
		names = append(names, "...")
	}
	return text + " (" + strings.Join(names, ", ") + ")"
}

// shownInputs limits the input files that a recipe's facts name.
const shownInputs = 10

// Fact is one labelled line. Its value may contain any text of a user.
type Fact struct{ Label, Value string }

// RecipeFacts lists the parts of a recipe besides its command.
func RecipeFacts(r *skerryv1.Recipe) (facts []Fact) {
	add := func(applies bool, label, value string) {
		if applies {
			facts = append(facts, Fact{label, value})
		}
	}
	c, use := r.GetCommand(), r.GetEnvironment()
	add(c.GetCwd() != "", "directory", c.GetCwd())
	add(len(c.GetEnvNames()) > 0, "variables", Variables(c))
	add(true, "output", r.GetPath())
	add(r.GetInputSnapshot() != "", "input", "snapshot "+r.GetInputSnapshot())
	add(r.GetComputedInputs().GetTotal() > 0, "computed input", chain.Files(r.GetComputedInputs(), shownInputs))
	add(use != nil, "environment", fmt.Sprintf("%s, revision %d", use.GetName(), use.GetRevision()))
	add(r.GetEmulated() != "", "emulated", platform.Name(r.GetEmulated()))
	add(c.GetImage() != "", "image", strings.TrimSpace(c.GetImage()+" "+strings.TrimPrefix(r.GetImageId(), c.GetImage())))
	add(c.GetCpus() > 0, "cpus", strconv.FormatFloat(c.GetCpus(), 'g', -1, 64))
	add(c.GetMemoryBytes() > 0, "memory", units.FormatSize(c.GetMemoryBytes()))
	add(c.GetNodes() > 1, "nodes", fmt.Sprint(c.GetNodes()))
	add(true, "original", fmt.Sprintf("execution %s on %s, %s", r.GetExecutionId(), r.GetRunner(), Verdict(r.GetVerdict(), "exit", r.GetVerdict().GetKind())))
	add(r.GetIdentifiedBy() == "choice", "identified", "by the choice of the agent that declared it; the history allowed other sources")
	add(r.GetChainBytes() > 0, "chain", units.FormatSize(r.GetChainBytes())+" of the recipe is needed only by its chain")
	return facts
}

// Variables lists a command's variables, with the values that were recorded.
func Variables(c *skerryv1.Command) string {
	var items []string
	for _, name := range c.GetEnvNames() {
		if value, ok := c.GetEnv()[name]; ok {
			items = append(items, name+"="+value)
		} else {
			items = append(items, name+" (value not recorded)")
		}
	}
	return strings.Join(items, ", ")
}

// Expired says what the runner no longer has of a file's origin, and where a recipe keeps it.
func Expired(o *skerryv1.FileOrigin) string {
	var parts []string
	for _, what := range o.GetExpired() {
		switch what {
		case "history":
			parts = append(parts, "the history of this change has expired (store.keep_snapshots)")
		case "execution":
			parts = append(parts, "the execution's record has expired or is on another runner")
		case "environment":
			parts = append(parts, "the environment revision has expired")
		}
	}
	if len(parts) == 0 {
		return ""
	}
	for _, v := range o.GetArtifactVersions() {
		if v.GetHasRecipe() {
			return fmt.Sprintf("%s, but version %d of artifact %s keeps the recipe", strings.Join(parts, "; "), v.GetVersion(), v.GetName())
		}
	}
	return strings.Join(parts, "; ")
}
