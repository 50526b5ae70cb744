// Package instance is a group with no code of its own.
// Its packages queue and place instances, supply their images, and keep their history.
package instance
