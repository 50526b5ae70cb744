// Package imagebuild builds images by running steps in instances. Each step that changes
// files ends in a snapshot, which is cached under a name derived from its inputs.
//
// This package runs steps and caches them, and knows no Dockerfile. Its subpackage dockerfile
// parses one and reads a local context. A step's cache name includes its parent's image ID, so
// a step that runs again invalidates all later ones. It also includes cacheVersion, which is
// raised when equal inputs get another result.
//
// A mounted directory is a volume, which snapshots leave out: a named volume for a cache, and otherwise a
// scratch volume. Such a step has a group of three instances. The first finds the mount points and fixes
// the runner, whose name is part of a cache's, so that no cache ties a build to a runner. The second fills
// the volumes, also the read-only ones. The third runs the command. A runner mounts no single file, so one
// is copied in and removed before the snapshot. A secret stays in /dev/shm, behind a symlink.
//
// A RUN step runs again if its command, user, working directory, variables, mount options, bound files or
// set of secrets has changed. A COPY or ADD step runs again if its flags, its destination, or the names,
// content or modes of its files have. Modification times, and the contents of secrets and caches, do not
// count as changes.
package imagebuild
