// Package imagebuild builds images by running steps in instances. Each step that changes
// files ends in a snapshot, which is cached under a name derived from its inputs.
//
// This package runs steps and caches them, and knows no Dockerfile. Its subpackage dockerfile
// parses one and reads a local context. A step's cache name includes its parent's image ID, so
// a step that runs again invalidates all later ones. It also includes cacheVersion, which is
// raised when equal inputs get another result.
//
// A mounted directory is a volume, which snapshots leave out: a named volume for a cache, and otherwise a
// scratch volume. Such a step has a group of three instances. The first finds the mount points. The second
// fills the volumes, also the read-only ones. The third runs the command. A runner mounts no single file, so one
// is copied in and removed before the snapshot. A secret stays in /dev/shm, behind a symlink.
//
// A step that runs sees what the earlier steps of its build wrote to its cache mounts, wherever they ran. A cache's
// volume has its runner in its name, so that no cache ties a later build to a runner. The first step that needs
// the volume holds it for the rest of the build, and later steps with that cache run on its runner. After cached
// steps, the build prefers the volume that they ran with. If an earlier step has not run with the volume that the
// build gets, it runs again first, in a volume that no other build holds, and in a new one if it fails there.
// Of the concurrent builds that have an equal step with a cache mount, one runs it and the others use its result.
// Two runs of a step give different image IDs, so such builds also agree on one result of each other step.
//
// A RUN step runs again if its command, user, working directory, variables, mount options, bound files or
// set of secrets has changed. A COPY or ADD step runs again if its flags, its destination, or the names,
// content or modes of its files have. Modification times, and the contents of secrets and caches, do not
// count as changes.
package imagebuild
