// Package imagebuild builds images by running steps in instances. Each step that changes
// files ends in a snapshot, which is cached under a name derived from its inputs.
//
// This package runs steps and caches them, and knows no Dockerfile. Its subpackage dockerfile
// parses one and reads a local context. A step's cache name includes its parent's image ID, so
// a step that runs again invalidates all later ones. It also includes cacheVersion, which is
// raised when equal inputs get another result.
package imagebuild
