package envmgr

import (
	"time"

	"skerry.internal/internal/format/depfile"
)

// Language is what an environment is for.
type Language string

// Languages.
const (
	Python Language = "python"
	R      Language = "r"
)

// Environment is a named prefix of one agent on one runner.
type Environment struct {
	ID       string   `json:"id"`
	Agent    string   `json:"agent"`
	Name     string   `json:"name"`
	Language Language `json:"language"`
	// Manager made the first revision: pip, conda or cran. It alone can change
	// the interpreter.
	Manager string `json:"manager"`
	// Shared environments are bases: each agent of the runner may use them, only
	// admins change them.
	Shared bool `json:"shared,omitempty"`
	// Head is the revision that new executions use; "" before the first is ready.
	Head string `json:"head,omitempty"`
	// Revisions counts those ever begun; the next has this number plus one.
	Revisions uint32 `json:"revisions"`
	// Origin is the environment of another runner that this one follows.
	Origin  string    `json:"origin,omitempty"`
	Created time.Time `json:"created"`
	// Moves are the latest changes of Head, oldest first.
	Moves []Move `json:"moves,omitempty"`
	// Branch is set on the copy that stays behind when a workspace moves. Such an
	// environment is not listed and does not occupy its name.
	Branch string `json:"branch,omitempty"`
}

// maxMoves bounds Environment.Moves.
const maxMoves = 100

// Move is one change of an environment's head.
type Move struct {
	Time      time.Time `json:"time"`
	Revision  string    `json:"revision"`
	Operation Operation `json:"operation"`
}

// Operation is what made a revision, or moved the head.
type Operation string

// Operations.
const (
	OpCreate    Operation = "create"
	OpInstall   Operation = "install"
	OpUninstall Operation = "uninstall"
	OpRebuild   Operation = "rebuild"
	OpShip      Operation = "ship"
	OpRollback  Operation = "rollback"
)

// State of a revision.
type State string

// States: a revision is building until it is one of the others for ever.
const (
	Building  State = "building"
	Ready     State = "ready"
	Failed    State = "failed"
	Cancelled State = "cancelled"
)

// Revision is one committed, or attempted, state of an environment.
type Revision struct {
	ID          string `json:"id"`
	Environment string `json:"environment"`
	Agent       string `json:"agent"`
	// Shared as its environment's: other agents read its files.
	Shared    bool      `json:"shared,omitempty"`
	Number    uint32    `json:"number"`
	Parent    string    `json:"parent,omitempty"`
	State     State     `json:"state"`
	Operation Operation `json:"operation"`
	Manager   string    `json:"manager"`
	// Change is what was asked for, checked and with every default filled in.
	Change Change `json:"change"`
	// Specs are all packages requested so far, including this change. They are set
	// before Manager.Plan is called, and are the input to every solve.
	Specs []Spec `json:"specs,omitempty"`
	// Channels are the URLs of the conda channels used so far, by priority.
	Channels []string `json:"channels,omitempty"`
	// Key is the request's idempotency key, KeyHash of what was asked with it.
	Key     string `json:"key,omitempty"`
	KeyHash string `json:"key_hash,omitempty"`
	// StepSettings are opaque settings that the Runner gives to the steps. They are cleared when the change ends.
	StepSettings string `json:"step_settings,omitempty"`

	Accepted time.Time `json:"accepted"`
	Started  time.Time `json:"started,omitzero"`
	Ended    time.Time `json:"ended,omitzero"`
	// Executions that built it, by step, in order.
	Steps []StepRecord `json:"steps,omitempty"`
	// Failure says why it is failed or cancelled.
	Failure *Failure `json:"failure,omitempty"`

	// The rest is of a ready revision.
	Packages []Package         `json:"packages,omitempty"`
	Tools    map[string]string `json:"tools,omitempty"` // versions by name
	Platform Platform          `json:"platform,omitzero"`
	Digest   string            `json:"digest,omitempty"` // of the tree in the store
	Files    int64             `json:"files,omitempty"`
	Bytes    int64             `json:"bytes,omitempty"`
	Pinned   bool              `json:"pinned,omitempty"`
	// Variables are what the prefix's activation scripts set.
	Variables map[string]string `json:"variables,omitempty"`
	// Declared are the variables that dependency files set. They override Variables.
	Declared map[string]string `json:"declared,omitempty"`
	// Imported revisions came with a workspace and may not suit this host.
	Imported bool `json:"imported,omitempty"`
}

// Spec is a package as it was requested.
type Spec struct {
	// Manager is the layer: pip (also for uv), conda or cran.
	Manager string `json:"manager"`
	// Name is normalized like Package.Name.
	Name string `json:"name"`
	// Text is in the manager's syntax, such as "numpy>=2".
	Text string `json:"text"`
}

// Change is a request in its checked form.
type Change struct {
	Packages []string `json:"packages,omitempty"`
	Channels []string `json:"channels,omitempty"`
	IndexURL string   `json:"index_url,omitempty"`
	// Python is the version asked for, for example "3.11"; "": the manager's choice.
	Python string `json:"python,omitempty"`
	// Wheels are files of the agent's workspace by digest, installed beside Packages.
	Wheels []Wheel `json:"wheels,omitempty"`
	// SkipImport leaves out the import of what was installed, from the check.
	SkipImport bool `json:"skip_import,omitempty"`
	// OnlyBinary refuses to build packages from source.
	OnlyBinary bool `json:"only_binary,omitempty"`
	// Constraints limit the versions that pip chooses, without requesting packages.
	Constraints []string `json:"constraints,omitempty"`
	// Options are pip's options for the whole change, each as one shell word.
	Options []string `json:"options,omitempty"`
	// FindLinks are URLs and host directories that pip searches besides the index.
	FindLinks []string `json:"find_links,omitempty"`
	// URLs are those that a lock has for pip's files, by SHA-256. They are recorded for cached files, and never fetched.
	URLs map[string]string `json:"urls,omitempty"`
	// Variables are added to the revision's Declared.
	Variables map[string]string `json:"variables,omitempty"`
	// Activation is evaluated when the packages have set their variables. The results are added to Declared.
	Activation []depfile.Assignment `json:"activation,omitempty"`
	// OtherSystem is the remedy for a failed install, if the file was exported on macOS or Windows.
	OtherSystem string `json:"other_system,omitempty"`
	// Pip is installed on top of this conda change, in the same revision.
	Pip *Change `json:"pip,omitempty"`
	// CRAN is installed on top of this conda change, in the same revision.
	CRAN *Change `json:"cran,omitempty"`
	// R is the version that renv.lock names. Any of the same minor version satisfies it.
	R string `json:"r,omitempty"`
	// Bioconductor is set if the request or its lock asks for packages from there.
	Bioconductor bool `json:"bioconductor,omitempty"`
	// BioconductorReleases are searched for pinned versions, in this order.
	BioconductorReleases []string `json:"bioconductor_releases,omitempty"`
	// Lock to rebuild from.
	Lock *Lock `json:"lock,omitempty"`
	// Ship is the revision of another runner that it brings.
	Ship *Shipment `json:"ship,omitempty"`
	// Sources that were chosen for it.
	Sources Sources `json:"sources,omitzero"`
}

// Wheel is a file that an agent gave.
type Wheel struct {
	Name   string `json:"name"` // its file name, which says what it is
	SHA256 string `json:"sha256"`
	Bytes  int64  `json:"bytes"`
	// Project is set if the file is an archive of this workspace directory.
	Project string `json:"project,omitempty"`
	// Editable projects are imported from the workspace when a command runs.
	Editable bool `json:"editable,omitempty"`
	// Extras to install, separated by commas.
	Extras string `json:"extras,omitempty"`
	// Marker limits it to some platforms or versions of Python.
	Marker string `json:"marker,omitempty"`
	// Options are as in Package, and may include --only-deps.
	Options string `json:"options,omitempty"`
	// Links marks an archive of a --find-links directory, which is searched, not installed.
	Links bool `json:"links,omitempty"`
}

// StepRecord is one step of building a revision.
type StepRecord struct {
	Name      string   `json:"name"`
	Execution string   `json:"execution"`
	Argv      []string `json:"argv"`
}

// Failure is why a revision did not become ready.
type Failure struct {
	// Step that failed; "" when none was begun.
	Step   string `json:"step,omitempty"`
	Reason Reason `json:"reason"`
	Detail string `json:"detail"`
	Remedy string `json:"remedy,omitempty"`
}

// Package is one installed package.
type Package struct {
	Name    string `json:"name"`
	Version string `json:"version"`
	// Build is conda's build string.
	Build string `json:"build,omitempty"`
	// Manager that installed it: pip, conda or cran.
	Manager string `json:"manager"`
	// Source is where it came from: an index, channel or repository, or "workspace".
	Source string `json:"source,omitempty"`
	URL    string `json:"url,omitempty"`
	SHA256 string `json:"sha256,omitempty"`
	// MD5 is set only in conda locks that have no SHA-256.
	MD5 string `json:"md5,omitempty"`
	// Project is how a workspace directory was installed, such as "-e ./lib".
	Project string `json:"project,omitempty"`
	// Options that pip needs to install it again, as shell words: --no-deps,
	// --no-build-isolation and --config-settings.
	Options string `json:"options,omitempty"`
	// Requested by name, not only needed by another.
	Requested bool `json:"requested,omitempty"`
}

// Platform is what a revision's files were made for.
type Platform struct {
	OS   string `json:"os"`
	Arch string `json:"arch"`
	// Libc and its version, for example "glibc 2.36".
	Libc string `json:"libc,omitempty"`
	// Interpreter is the program of the host that the prefix leads to; "" when
	// the prefix has its own.
	Interpreter string `json:"interpreter,omitempty"`
	// Version of the interpreter, for example "3.11.2".
	Version string `json:"version,omitempty"`
}
