// Package oci turns a tree of the store into a container image in an OCI image
// layout, and an image in a layout into a tree. Both follow the OCI image
// specification 1.1: an exported tree is one layer, and the layers of an imported
// image are applied in order, whiteouts included.
//
// oras-go writes OCI layouts, but Skerry reads foreign ones itself, because the library
// allocates whatever size a descriptor claims.
package oci
