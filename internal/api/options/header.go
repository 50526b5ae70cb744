package options

// LevelHeader in a response has the leading coordinator's Level. A coordinator does not know
// the options above its level, so it cannot refuse them for a runner that ignores them.
const LevelHeader = "Skerry-Api-Level"
