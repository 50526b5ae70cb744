// Package images serves Docker's routes for images and builds.
//
// # Design
//
// Docker's images are those that the listener's agent sees: its own, and those from registries. All
// agents share the latter, so removing one hides it from this listener until it is pulled again. Each
// runner decides whether it can also free the space.
//
// ListImages has no pages. A list that it cuts off is completed by asking for each next digit of the ID.
package images
