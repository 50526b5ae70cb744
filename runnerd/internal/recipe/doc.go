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
package recipe
