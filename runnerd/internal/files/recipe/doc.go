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
// The document has the name that a version's file has, so the calls that copy, read and drop
// versions serve recipes too. The parts have fixed paths, so the difference between two recipes
// shows what the later one adds.
//
// A recipe is made when its file is declared, from the workspace's history and the execution's
// record. Commands therefore cost nothing extra, and a file must be declared before that history
// expires.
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
// not hold the content just before. Otherwise the caller chooses.
package recipe
