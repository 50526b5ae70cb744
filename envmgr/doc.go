// Package envmgr keeps environments: named prefixes of Python and R tools, each
// a row of immutable revisions. A change works on a copy of the head revision,
// is verified, committed to the content store and becomes the head in one step;
// whatever goes wrong before leaves the head as it was.
//
// The package decides what is done and in which order. Who runs package
// managers, and where files and records lie, it is told by Runner, Prefixes and
// Records.
//
// # Design
//
// Every prefix is mounted at /opt/env, so it runs on any compatible host. A change runs the
// package manager in a sandbox on a private copy of the head.
//
// Agents share only what the daemon can verify: archives and files that it hashed itself, and
// trees built from nothing but the same fully pinned lock. A solved tree is never reused for
// its lock, because package code could have falsified the package list.
//
// The daemon records the requested specs of each revision and passes them to every solve. The
// tools' own histories disagree with each other. In a venv, uv first solves for the new specs
// alone, and that result stands if it replaces no package.
//
// Each step is an execution with the idempotency key REVISION/STEP; agents' keys cannot
// contain a slash. Recovery repeats the steps, and finished ones return immediately.
//
// A driver in the sandbox reads plan.json and writes result.json, which the daemon treats as
// hostile. Agent text reaches a tool in a file, or as an argument only after the daemon has
// parsed it.
//
// The drivers run on Python 3.6. They use the host's Python, else the environment's, else one
// that conda installs for them.
//
// pip packages form a layer above conda's. A lock has both and is rebuilt layer by layer. When
// pip replaces a conda package, conda's files move aside within the prefix, and return while a
// conda tool runs.
//
// CRAN packages form another layer above conda's, in a library of their own that R searches
// first. An environment keeps its Bioconductor release as a declared variable.
//
// A pip step also sees its parent revision, read-only. It saves from there the files that one
// package overwrites in another, so an uninstall needs no network.
//
// What an editable build generates stays in the prefix, behind an import hook. A change
// therefore never writes to the workspace.
//
// Environments set no TLS certificate variables, which would override programs that bring
// their own bundle.
package envmgr
