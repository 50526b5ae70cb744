// Package recipe finds the command that wrote a file, and stores it with all that it needs
// to run again.
//
// # Design
//
// A recipe is one tree, pinned like an artifact version:
//
//	0                 a skerry.v1.Recipe, as JSON
//	environment.json  the records of the environment and its revision
//	input/            the workspace when the command started
//	environment/      the prefix of the revision
//	image/            the image's tree
//
// With a chain, it also has the following. Each tree is named after its digest.
//
//	chain             an encoded skerry.v1.Chain
//	snapshots/        the workspace before and after each step; see withoutOtherOutput
//	revisions.json    the records of the steps' environments, one for each revision
//	revisions/        their prefixes
//	images/           the steps' images
//
// The document has the name that a version's file has, so the calls that copy, read and drop
// versions serve recipes too. The parts have fixed paths, so the difference between two recipes
// shows what the later one adds.
//
// A recipe is made when its file is declared, from the workspace's history and the execution's
// record. Commands therefore cost nothing extra, and a file must be declared before that history
// expires. A runner names the records, revisions and images that it lacks, and the coordinator supplies
// them from other runners, so that a visit does not change a recipe.
//
// # Finding the author
//
// The history shows the commits in which a file got the content, and which executions could write
// during each. From the declared path backwards:
//
//   - A file with the content and the exact time of an older one is that file, moved or copied.
//   - A command that only copies (see copycmd) is no candidate. Nor is one that was submitted after
//     the file's inode last changed. A file's own time excludes nobody, because programs set it.
//   - Every other execution of those commits is a candidate: a script may have copied the content,
//     or computed it again. An earlier run of the same command is left out if the latest had no
//     copy to read.
//
// The author is known if there is one candidate, nothing else could write, and the workspace did
// not hold the content just before. Otherwise the caller chooses. If no command made the
// content, one that copied or unpacked it is the author.
//
// A command that gives a file a new time and the same content has rewritten it. It is the author if
// the content came from outside, from a git clone or from expired history, or if the caller chooses
// it. The recipe's input then has that file emptied.
//
// A directory's author is the last command that changed anything in it.
//
// # The chain
//
// Nothing shows what a command read, so the chain has every change of the workspace up to the last
// command that wrote the result, in the order of their starts. It leaves out only:
//
//   - commands that changed nothing, not even a file's time;
//   - commands whose whole output was deleted before the next command that wrote anything;
//   - what a restore of the whole workspace has undone.
//
// A step that cannot be repeated stays, with the reason. So do the files of the oldest snapshot, if
// the history has expired. A change from outside is a source, but the chain notes those of its files
// whose bytes an earlier command had made.
package recipe
