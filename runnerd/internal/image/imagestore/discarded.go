package imagestore

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The builder names a step with 40 digits. docker rmi --force names an image with 12, for a container
// that may not have its instance yet. Other cached images cannot be made again.
const stepDigits, forcedDigits = 40, 12

func isCacheName(text string, digits ...int) bool {
	rest, ok := strings.CutPrefix(text, "build-cache:")
	return ok && slices.Contains(digits, len(rest))
}

func isStepName(text string) bool { return isCacheName(text, stepDigits) }

func (img *image) hasOnlyCacheNames(digits ...int) bool {
	for _, n := range img.Names {
		if !n.Cache || !isCacheName(n.Text, digits...) {
			return false
		}
	}
	return len(img.Names) > 0
}

// isStep reports whether an image is only the cached result of build steps.
func (img *image) isStep() bool { return img.hasOnlyCacheNames(stepDigits) }

// outlivedContainer reports whether an image was removed by force, and an instance has released it since.
func (img *image) outlivedContainer() bool {
	return !img.isStep() && img.hasOnlyCacheNames(stepDigits, forcedDigits) && img.used.ended.Load()
}

func (img *image) isDiscarded() bool {
	return img.used.discarded.Load() && (img.Agent == "" || img.isStep())
}

// want notes that work is about to use the image.
func (c *catalog) want(img *image) {
	img.touch()
	img.used.discarded.Store(false)
	c.usage.save(img)
}

// expect is want for work that does not hold the image yet, and whose admission must not evict it.
func (c *catalog) expect(img *image) {
	img.used.ended.Store(false)
	c.want(img)
}

func (c *catalog) discard(img *image) {
	img.used.discarded.Store(true)
	c.usage.save(img)
}

// builtAt returns when the latest build of the image ended.
func (img *image) builtAt() time.Time {
	at := img.Created
	for _, n := range img.Names {
		if !n.Cache && n.Given.After(at) {
			at = n.Given
		}
	}
	return at
}

// discardSteps marks the steps that built a deleted image, unless a later build has used them.
func (c *catalog) discardSteps(deleted *image) {
	if last := c.owned(deleted.Agent, ref{id: deleted.id}); last != nil { // the last step can have the image's ID
		c.discard(last)
	}
	seen := map[string]bool{"": true}
	for id := deleted.Parent; !seen[id]; {
		seen[id] = true
		step := c.owned(deleted.Agent, ref{id: id})
		if step == nil || !step.isStep() || step.lastUsed().After(deleted.builtAt()) {
			return
		}
		c.discard(step)
		id = step.Parent
	}
}

// userKey identifies an agent in a record that outlasts the agent's purge.
func userKey(agent string) string { return fmt.Sprintf("%.8x", sha256.Sum256([]byte(agent))) }

func (img *image) usedBy(key string) {
	if key != img.SoleUser {
		img.used.shared.Store(true)
	}
}

// soleUser is "" if an image has several users, or if they are unknown.
func (img *image) soleUser() string {
	if img.used.shared.Load() {
		return ""
	}
	return img.SoleUser
}
